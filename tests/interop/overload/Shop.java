// Imports, consumes in order and commits on one connection. test_shared_connection.py describes it.
import java.util.Scanner;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.*;
import org.apache.rocketmq.client.producer.*;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.*;

public class Shop implements SendCallback, TransactionListener {
    private final Scanner input = new Scanner(System.in);
    private final TransactionMQProducer producer = new TransactionMQProducer("shop");
    private final CountDownLatch consuming = new CountDownLatch(1), written = new CountDownLatch(1);
    private final AtomicInteger failed = new AtomicInteger();
    private CountDownLatch unfinished;

    public static void main(String[] args) throws Exception {
        new Shop().run(args[0], args[1], args[2], Integer.parseInt(args[3]));
        System.exit(0);
    }

    private static void share(ClientConfig client, String nameserver) {
        client.setNamesrvAddr(nameserver);
        client.setInstanceName("shop");
        client.setHeartbeatBrokerInterval(500);
    }

    private void run(String nameserver, String rows, String states, int count) throws Exception {
        unfinished = new CountDownLatch(count);
        var consumer = new DefaultMQPushConsumer(states);
        share(consumer, nameserver);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.setPullBatchSize(4);
        consumer.setPullThresholdForQueue(4);
        consumer.subscribe(states, "*");
        consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
            consuming.countDown();
            try {
                written.await();
            } catch (InterruptedException error) {
                throw new IllegalStateException(error);
            }
            for (var message : messages) System.out.println("@" + new String(message.getBody()));
            return ConsumeOrderlyStatus.SUCCESS;
        });
        consumer.start();
        share(producer, nameserver);
        producer.setSendMsgTimeout(200_000);
        producer.setTransactionListener(this);
        producer.start();
        consuming.await();
        producer.sendMessageInTransaction(new Message(rows, "decided".getBytes()), null);
        written.countDown();
        unfinished.await();
        System.out.println("@" + failed + " 0 ");
        input.hasNextLine();
    }

    @Override
    public LocalTransactionState executeLocalTransaction(Message half, Object unused) {
        System.out.println("@ready");
        input.nextLine();
        int rowBytes = Integer.getInteger("rowBytes", 2_000), rowsPerMs = Integer.getInteger("rowsPerMs", 5);
        try {
            for (long left = unfinished.getCount(); left > 0; left--) {
                producer.send(new Message(half.getTopic(), new byte[rowBytes]), this);
                if (left % rowsPerMs == 0) Thread.sleep(1); // The client's own thread must keep up.
            }
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        return LocalTransactionState.COMMIT_MESSAGE;
    }

    @Override
    public LocalTransactionState checkLocalTransaction(MessageExt half) {
        return LocalTransactionState.UNKNOW;
    }

    @Override
    public void onSuccess(SendResult result) {
        if (result.getSendStatus() != SendStatus.SEND_OK) failed.incrementAndGet();
        unfinished.countDown();
    }

    @Override
    public void onException(Throwable error) {
        failed.incrementAndGet();
        unfinished.countDown();
    }
}
