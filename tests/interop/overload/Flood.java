// Sends many messages with the published producer. senders.py describes its arguments and output.
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.message.Message;

public class Flood implements SendCallback {
    private final DefaultMQProducer producer = new DefaultMQProducer("flood");
    private final AtomicInteger failed = new AtomicInteger();
    private final Semaphore room = new Semaphore(Integer.getInteger("inFlight", Integer.MAX_VALUE));
    private CountDownLatch unfinished;
    private volatile String lastFailure = "0 ";

    public static void main(String[] args) throws Exception {
        new Flood().run(args[0], args[1], args[2], Integer.parseInt(args[3]),
            Integer.parseInt(args[4]), Integer.parseInt(args[5]));
        System.exit(0);
    }

    private void run(String nameserver, String topic, String mode, int count, int perSecond,
            int timeoutMs) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        producer.setNamesrvAddr(nameserver);
        producer.setSendMsgTimeout(timeoutMs);
        // A new JVM on a busy machine can need more than the default 3 s for its first route.
        producer.setMqClientApiTimeout(Math.max(timeoutMs, producer.getMqClientApiTimeout()));
        producer.setHeartbeatBrokerInterval(Integer.getInteger("heartbeatMs", producer.getHeartbeatBrokerInterval()));
        if (Boolean.getBoolean("retriesBusy")) producer.addRetryResponseCode(2);
        producer.start();
        System.out.println("@ready");
        input.readLine();

        unfinished = new CountDownLatch(count);
        long began = System.currentTimeMillis();
        for (int number = 0; number < count; number++) {
            long earlyMs = perSecond == 0 ? 0 : began + 1000L * number / perSecond - System.currentTimeMillis();
            if (earlyMs > 0) Thread.sleep(earlyMs);
            room.acquire();
            send(mode, new Message(topic, String.format("%0100d", number).getBytes()));
        }
        unfinished.await();
        System.out.println("@" + failed + " " + lastFailure.replace('\n', ' '));
        input.readLine();
        producer.shutdown();
    }

    private void send(String mode, Message message) {
        try {
            switch (mode) {
                case "sync" -> onSuccess(producer.send(message));
                case "async" -> producer.send(message, this);
                default -> {
                    producer.sendOneway(message);
                    finish();
                }
            }
        } catch (Exception error) {
            onException(error);
        }
    }

    @Override
    public void onSuccess(SendResult result) {
        if (result.getSendStatus() == SendStatus.SEND_OK) finish();
        else onException(new IllegalStateException(result.getSendStatus().name()));
    }

    @Override
    public void onException(Throwable error) {
        lastFailure = System.currentTimeMillis() + " " + error + ", caused by " + error.getCause();
        failed.incrementAndGet();
        finish();
    }

    private void finish() {
        room.release();
        unfinished.countDown();
    }
}
