// Sends many messages with the official gRPC client. senders.py describes its arguments and output.
import java.time.Duration;
import java.util.Scanner;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.rocketmq.client.apis.*;

public class GrpcFlood {
    static final AtomicInteger FAILED = new AtomicInteger();
    static volatile String lastFailure = "0 ";

    public static void main(String[] args) throws Exception {
        String topic = args[1];
        if (!args[2].equals("async")) throw new IllegalArgumentException(args[2]);
        int count = Integer.parseInt(args[3]), perSecond = Integer.parseInt(args[4]);
        var input = new Scanner(System.in);
        var provider = ClientServiceProvider.loadService();
        var settings = ClientConfiguration.newBuilder().setEndpoints(args[0]).enableSsl(false)
            .setRequestTimeout(Duration.ofMillis(Long.parseLong(args[5]))).build();
        var producer = provider.newProducerBuilder().setClientConfiguration(settings).setTopics(topic).build();
        System.out.println("@ready");
        input.nextLine();

        var unfinished = new CountDownLatch(count);
        var room = new Semaphore(Integer.getInteger("inFlight", Integer.MAX_VALUE));
        long began = System.currentTimeMillis();
        for (int number = 0; number < count; number++) {
            long earlyMs = perSecond == 0 ? 0 : began + 1000L * number / perSecond - System.currentTimeMillis();
            if (earlyMs > 0) Thread.sleep(earlyMs);
            var message = provider.newMessageBuilder().setTopic(topic).setBody(String.format("%0100d", number).getBytes());
            room.acquire();
            producer.sendAsync(message.build()).whenComplete((receipt, error) -> {
                if (error != null) {
                    lastFailure = System.currentTimeMillis() + " " + error;
                    FAILED.incrementAndGet();
                }
                room.release();
                unfinished.countDown();
            });
        }
        unfinished.await();
        System.out.println("@" + FAILED + " " + lastFailure.replace('\n', ' '));
        input.hasNextLine();
        System.exit(0);
    }
}
