import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.*;
import org.apache.rocketmq.client.impl.factory.MQClientInstance;
import org.apache.rocketmq.client.producer.*;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.*;

/**
 * The clients of test_pair_planned.py: a producer of plain and transactional messages, and an orderly group.
 * They keep their routes until the step "route", and the producer repeats no send.
 */
public class Planned {
    record Open(Message message, SendResult result) {}

    static final Queue<Open> OPEN = new ConcurrentLinkedQueue<>();
    static final Map<String, Long> DECIDED_AT = new ConcurrentHashMap<>();
    static final Map<String, DefaultMQPushConsumer> MEMBERS = new ConcurrentHashMap<>();
    static final List<List<Object>> CONSUMED = Collections.synchronizedList(new ArrayList<>());
    static final List<String> FAILURES = Collections.synchronizedList(new ArrayList<>());
    static final AtomicInteger SENT = new AtomicInteger();
    static final ScheduledExecutorService STEADY = Executors.newScheduledThreadPool(2);
    static TransactionMQProducer producer;

    static Object run(String step, String topic, Map<String, String> opt) throws Exception {
        switch (step) {
            case "open": return open(topic, opt);
            case "join": return join(topic, opt);
            case "leave": MEMBERS.remove(opt.get("member")).shutdown(); return true;
            case "route": return route(topic);
            case "state": return Map.of("sent", SENT.get(), "open", OPEN.size(), "consumed", new ArrayList<>(CONSUMED),
                "failures", new ArrayList<>(FAILURES));
            case "finish": return finish();
            case "commits": return commits(topic + "-paid", opt);
            default: throw new IllegalArgumentException("unknown step " + step);
        }
    }

    static void configure(ClientConfig client, Map<String, String> opt) {
        client.setNamesrvAddr(opt.get("namesrv"));
        client.setInstanceName("planned" + System.nanoTime());
        client.setPollNameServerInterval(3_600_000);
        client.setHeartbeatBrokerInterval(1_000);
        client.setMqClientApiTimeout(30_000);
    }

    static void noting(Callable<?> work) {
        try { work.call(); } catch (Exception e) { FAILURES.add(e.toString()); }
    }

    static SendResult checked(SendResult result) {
        if (result.getSendStatus() != SendStatus.SEND_OK) throw new IllegalStateException(result.toString());
        return result;
    }

    static Object send(String topic) throws Exception {
        checked(producer.send(new Message(topic, "plain".getBytes())));
        return SENT.incrementAndGet();
    }

    static Object begin(String topic) throws Exception {
        Message message = new Message(topic + "-paid", "paid".getBytes());
        // The result of sendMessageInTransaction lacks the offset by which a later decision names its message.
        MessageAccessor.putProperty(message, MessageConst.PROPERTY_TRANSACTION_PREPARED, "true");
        MessageAccessor.putProperty(message, MessageConst.PROPERTY_PRODUCER_GROUP, producer.getProducerGroup());
        return OPEN.add(new Open(message, checked(producer.send(message))));
    }

    static Object commit(boolean timed) throws Exception {
        Open one = OPEN.remove();
        if (timed) DECIDED_AT.put(one.result().getMsgId(), System.currentTimeMillis());
        producer.getDefaultMQProducerImpl().endTransaction(one.message(), one.result(), LocalTransactionState.COMMIT_MESSAGE, null);
        return true;
    }

    /** Opens `count` transactions. Then it sends a plain message and commits the oldest transaction every 50 ms. */
    static Object open(String topic, Map<String, String> opt) throws Exception {
        producer = new TransactionMQProducer("planned");
        configure(producer, opt);
        producer.setRetryTimesWhenSendFailed(0);
        producer.setSendMsgTimeout(30_000);
        producer.setTransactionListener(new TransactionListener() {
            public LocalTransactionState executeLocalTransaction(Message m, Object o) { return LocalTransactionState.UNKNOW; }
            public LocalTransactionState checkLocalTransaction(MessageExt m) { return LocalTransactionState.UNKNOW; }
        });
        producer.start();
        send(topic);
        begin(topic);
        ExecutorService threads = Executors.newFixedThreadPool(64);
        Callable<Object> one = () -> begin(topic);
        for (Future<Object> done : threads.invokeAll(Collections.nCopies(Integer.parseInt(opt.get("count")) - 1, one))) done.get();
        threads.shutdown();
        STEADY.scheduleWithFixedDelay(() -> noting(() -> send(topic)), 0, 50, TimeUnit.MILLISECONDS);
        STEADY.scheduleWithFixedDelay(() -> noting(() -> commit(true)), 0, 50, TimeUnit.MILLISECONDS);
        return OPEN.size();
    }

    static DefaultMQPushConsumer consumer(String topic, Map<String, String> opt) throws Exception {
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer("of-" + topic);
        configure(consumer, opt);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe(topic, "*");
        return consumer;
    }

    static Object join(String topic, Map<String, String> opt) throws Exception {
        DefaultMQPushConsumer member = consumer(topic, opt);
        member.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
            for (MessageExt m : messages) CONSUMED.add(List.of(opt.get("member"), m.getQueueId(), m.getQueueOffset()));
            return ConsumeOrderlyStatus.SUCCESS;
        });
        member.start();
        MEMBERS.put(opt.get("member"), member);
        return true;
    }

    static Object route(String topic) {
        List<MQClientInstance> clients = new ArrayList<>(List.of(producer.getDefaultMQProducerImpl().getMqClientFactory()));
        for (DefaultMQPushConsumer member : MEMBERS.values()) clients.add(member.getDefaultMQPushConsumerImpl().getmQClientFactory());
        for (MQClientInstance client : clients) client.updateTopicRouteInfoFromNameServer();
        return true;
    }

    /** Ends the steady load, and commits the rest, up to two thousand a second. */
    static Object finish() throws Exception {
        STEADY.shutdown();
        STEADY.awaitTermination(40, TimeUnit.SECONDS);
        while (!OPEN.isEmpty()) {
            commit(false);
            if (OPEN.size() % 500 == 0) Thread.sleep(250);
        }
        return true;
    }

    /** Reads the commits, and tells how long the slowest of the steady ones took to be stored. */
    static Object commits(String topic, Map<String, String> opt) throws Exception {
        Set<String> ids = ConcurrentHashMap.newKeySet();
        AtomicLong slowest = new AtomicLong(), stored = new AtomicLong();
        CountDownLatch missing = new CountDownLatch(Integer.parseInt(opt.get("count")));
        DefaultMQPushConsumer reader = consumer(topic, opt);
        reader.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            for (MessageExt m : messages) {
                slowest.accumulateAndGet(m.getStoreTimestamp() - DECIDED_AT.getOrDefault(m.getMsgId(), Long.MAX_VALUE), Math::max);
                stored.incrementAndGet();
                if (ids.add(m.getMsgId())) missing.countDown();
            }
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        reader.start();
        missing.await(120, TimeUnit.SECONDS);
        reader.shutdown();
        producer.shutdown();
        return Map.of("distinct", ids.size(), "stored", stored.get(), "slowest_ms", slowest.get());
    }
}
