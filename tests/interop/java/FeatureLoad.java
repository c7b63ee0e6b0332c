import java.io.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.rocketmq.acl.common.*;
import org.apache.rocketmq.client.consumer.*;
import org.apache.rocketmq.client.impl.factory.MQClientInstance;
import org.apache.rocketmq.client.producer.*;
import org.apache.rocketmq.common.message.*;
import org.apache.rocketmq.remoting.RPCHook;

/** Loads one cluster with the unmodified client. It reads "KIND COUNT" and prints "@ SECONDS". */
public class FeatureLoad {
    static final int THREADS = 64;
    static final byte[] BODY = new byte[128];
    static final ExecutorService POOL = Executors.newFixedThreadPool(THREADS);
    static final String USER = System.getProperty("user"), SECRET = System.getProperty("secret");
    static final RPCHook HOOK = USER == null ? null : new AclClientRPCHook(new SessionCredentials(USER, SECRET));
    static final TransactionMQProducer PRODUCER = new TransactionMQProducer("features", HOOK);
    static final DefaultMQPullConsumer CONSUMER = new DefaultMQPullConsumer("features_sql", HOOK);

    interface Step { void take(long number) throws Exception; }

    public static void main(String[] a) {
        try {
            PRODUCER.setNamesrvAddr(a[0]);
            PRODUCER.setMqClientApiTimeout(30000);
            PRODUCER.setSendMsgTimeout(30000);
            PRODUCER.setTransactionListener(new TransactionListener() {
                public LocalTransactionState executeLocalTransaction(Message m, Object o) { return LocalTransactionState.COMMIT_MESSAGE; }
                public LocalTransactionState checkLocalTransaction(MessageExt m) { return LocalTransactionState.COMMIT_MESSAGE; }
            });
            PRODUCER.start();
            PRODUCER.getDefaultMQProducerImpl().getMqClientFactory().getMQAdminImpl().setTimeoutMillis(30000);
            CONSUMER.setMqClientApiTimeout(30000);
            CONSUMER.setConsumerPullTimeoutMillis(30000);
            CONSUMER.setNamesrvAddr(a[0]);
            CONSUMER.start();
            for (Scanner in = new Scanner(System.in); in.hasNext();) {
                String kind = in.next();
                long count = in.nextLong(), began = System.nanoTime();
                run(kind, count);
                System.out.println("\n@ " + (System.nanoTime() - began) / 1e9);
            }
        } catch (Exception e) {
            e.printStackTrace();
        }
        Runtime.getRuntime().halt(0);
    }

    static void run(String kind, long count) throws Exception {
        switch (kind) {
            case "transactions":
                long before = stored(kind);
                inThreads(count, n -> ok(PRODUCER.sendMessageInTransaction(new Message(kind, BODY), null)));
                for (int waits = 0; stored(kind) < before + count; waits++) { // commits are one-way
                    if (waits > 12000) throw new IOException("commits are missing");
                    Thread.sleep(5);
                }
                break;
            case "timers":
                inThreads(count, n -> {
                    Message m = new Message(kind, BODY);
                    m.setDelayTimeSec(3600);
                    ok(PRODUCER.send(m));
                });
                break;
            case "fill":
                inThreads(count / 100, n -> {
                    List<Message> batch = new ArrayList<>();
                    for (int price = 0; price < 100; price++) {
                        batch.add(new Message("sql", BODY));
                        batch.get(price).putUserProperty("price", Integer.toString(price));
                    }
                    ok(PRODUCER.send(batch));
                });
                while (stored("sql") < count) Thread.sleep(5);
                // The client pulls with SQL only once a heartbeat has told it the broker's version.
                MQClientInstance client = CONSUMER.getDefaultMQPullConsumerImpl().getRebalanceImpl().getmQClientFactory();
                client.updateTopicRouteInfoFromNameServer("sql");
                while (!client.sendHeartbeatToAllBrokerWithLock()) Thread.sleep(100);
                break;
            default: filter(count);
        }
    }

    /** Reads the whole topic with one thread for each queue. A tenth of the messages match. */
    static void filter(long count) throws Exception {
        List<MessageQueue> queues = PRODUCER.fetchPublishMessageQueues("sql");
        AtomicLong got = new AtomicLong();
        inThreads(queues.size(), n -> {
            MessageQueue queue = queues.get((int) n);
            for (long at = 0, end = PRODUCER.maxOffset(queue); at < end;) {
                PullResult pulled = CONSUMER.pull(queue, MessageSelector.bySql("price >= 90"), at, 32);
                if (pulled.getMsgFoundList() != null) got.addAndGet(pulled.getMsgFoundList().size());
                at = pulled.getNextBeginOffset();
            }
        });
        if (got.get() != count / 10) throw new IOException(got + " of " + count + " messages matched");
    }

    static long stored(String topic) throws Exception {
        long sum = 0;
        for (MessageQueue queue : PRODUCER.fetchPublishMessageQueues(topic)) sum += PRODUCER.maxOffset(queue);
        return sum;
    }

    static void ok(SendResult result) throws IOException {
        if (result.getSendStatus() != SendStatus.SEND_OK) throw new IOException(result.toString());
    }

    static void inThreads(long count, Step step) throws Exception {
        AtomicLong next = new AtomicLong();
        Callable<Void> work = () -> {
            for (long n; (n = next.getAndIncrement()) < count;) step.take(n);
            return null;
        };
        for (Future<Void> done : POOL.invokeAll(Collections.nCopies(THREADS, work))) done.get();
    }
}
