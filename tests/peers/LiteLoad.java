import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;
import java.util.concurrent.locks.LockSupport;
import org.apache.rocketmq.client.apis.*;
import org.apache.rocketmq.client.apis.consumer.*;
import org.apache.rocketmq.client.apis.message.*;
import org.apache.rocketmq.client.apis.producer.*;

/** Sends to many lite topics in turn while push consumers read them. One JSON line; see README.md. */
public class LiteLoad {
    static final Map<String, String> OPTIONS = new HashMap<>();
    static final ClientServiceProvider PROVIDER = ClientServiceProvider.loadService();
    static final int NAMES_A_CLIENT = 2000;  // the default quota
    static final int BODY_BYTES = 128;

    static final AtomicLong sent = new AtomicLong();
    static final AtomicLong delivered = new AtomicLong();
    static final AtomicLong failed = new AtomicLong();
    static final AtomicLong twice = new AtomicLong();
    static final AtomicLong outOfOrder = new AtomicLong();
    static final Set<Long> seen = ConcurrentHashMap.newKeySet();
    static final Queue<Long> deliveryNanos = new ConcurrentLinkedQueue<>();
    static final long STARTED = System.nanoTime();
    static volatile long firstTimed = Long.MAX_VALUE;
    static AtomicLongArray newestByName;
    static Semaphore undelivered;
    static Producer producer;
    static ExecutorService pool;
    static String topic;
    static int names;
    static int threads;

    static int number(String key, int otherwise) {
        return Integer.parseInt(OPTIONS.getOrDefault(key, Integer.toString(otherwise)));
    }

    public static void main(String[] arguments) {
        for (String argument : arguments) {
            String[] pair = argument.split("=", 2);
            OPTIONS.put(pair[0], pair[pair.length - 1]);
        }
        if (!OPTIONS.containsKey("endpoint")) {
            System.err.println("usage: lite-load endpoint=HOST:PORT key=value…, see README.md");
            System.exit(2);
        }
        try {
            measure();
        } catch (Exception error) {  // the client's threads would keep the process
            error.printStackTrace();
            System.exit(1);
        }
        Runtime.getRuntime().halt(0);
    }

    static void measure() throws Exception {
        topic = OPTIONS.getOrDefault("topic", "Chats");
        names = number("names", 10000);
        threads = number("threads", 64);
        newestByName = new AtomicLongArray(names);
        // A name has one message on its way, unless that one is late.
        undelivered = new Semaphore(Math.max(1, names / 10));
        pool = Executors.newFixedThreadPool(threads);
        ClientConfiguration configuration = ClientConfiguration.newBuilder().setEndpoints(OPTIONS.get("endpoint"))
            .enableSsl(false).setRequestTimeout(Duration.ofSeconds(30)).build();
        producer = PROVIDER.newProducerBuilder().setClientConfiguration(configuration).setTopics(topic).setMaxAttempts(1).build();

        double subscribeSeconds = subscribe(configuration);
        report("subscribed");
        double createdPerSecond = run(names, Double.MAX_VALUE, 0);
        report("created");
        run(Long.MAX_VALUE, number("warmup", 20), 0);
        report("warmed up");

        long before = delivered.get();
        long cpuBefore = cpuNanos();
        double perSecond = run(Long.MAX_VALUE, number("seconds", 10), 0);
        long cpuMicros = (cpuNanos() - cpuBefore) / 1000 / Math.max(1, delivered.get() - before);
        waitForDeliveries(3);
        report("measured the rate");

        firstTimed = sent.get();
        double pacedPerSecond = run(Long.MAX_VALUE, number("seconds", 10), number("rate", 300));
        waitForDeliveries(number("wait", 40));
        report("measured the delivery time");
        long[] times = deliveryNanos.stream().mapToLong(Long::longValue).sorted().toArray();
        System.out.printf(Locale.ROOT,
            "{\"messages\":%d,\"complete\":%b,\"missing\":%d,\"failed\":%d,\"twice\":%d,\"out_of_order\":%d,\"subscribed_per_second\":%.0f,"
                + "\"created_per_second\":%.0f,\"per_second\":%.0f,\"cpu_us\":%d,\"paced_per_second\":%.0f,\"p50_ms\":%.1f,\"p99_ms\":%.1f}%n",
            sent.get(), delivered.get() == sent.get(), Math.max(0, sent.get() - failed.get() - delivered.get()),
            failed.get(), twice.get(), outOfOrder.get(), names / subscribeSeconds,
            createdPerSecond, perSecond, cpuMicros, pacedPerSecond, quantileMillis(times, .5), quantileMillis(times, .99));
        System.out.flush();
    }

    /** Returns the seconds that all subscriptions took, without the start of the consumers. */
    static double subscribe(ClientConfiguration configuration) throws Exception {
        List<LitePushConsumer> consumers = new ArrayList<>();
        while (consumers.size() * NAMES_A_CLIENT < names) {
            consumers.add(PROVIDER.newLitePushConsumerBuilder().setClientConfiguration(configuration).bindTopic(topic)
                .setConsumerGroup(OPTIONS.getOrDefault("group", "bots")).setMessageListener(LiteLoad::receive).build());
        }
        List<Callable<Void>> subscriptions = new ArrayList<>();
        for (int index = 0; index < names; index++) {
            LitePushConsumer consumer = consumers.get(index % consumers.size());
            String name = "chat-" + index;
            subscriptions.add(() -> {
                consumer.subscribeLite(name);
                return null;
            });
        }
        long began = System.nanoTime();
        for (Future<Void> done : pool.invokeAll(subscriptions)) done.get();
        return (System.nanoTime() - began) / 1e9;
    }

    static ConsumeResult receive(MessageView message) {
        long now = System.nanoTime();
        ByteBuffer body = message.getBody();
        long number = body.getLong();
        long sentAt = body.getLong();
        if (!seen.add(number)) {
            twice.incrementAndGet();
            return ConsumeResult.SUCCESS;
        }
        if (newestByName.getAndAccumulate((int) (number % names), number, Math::max) > number) outOfOrder.incrementAndGet();
        if (number >= firstTimed) deliveryNanos.add(now - sentAt);
        delivered.incrementAndGet();
        undelivered.release();
        return ConsumeResult.SUCCESS;
    }

    /** Sends `count` messages, or for `seconds`, at `rate` (0: unlimited); returns the deliveries a second meanwhile. */
    static double run(long count, double seconds, int rate) throws Exception {
        long began = System.nanoTime();
        long before = delivered.get();
        AtomicLong turns = new AtomicLong();
        Callable<Void> work = () -> {
            while ((System.nanoTime() - began) / 1e9 < seconds) {
                long turn = turns.getAndIncrement();
                if (turn >= count) break;
                long due = rate == 0 ? 0 : began + turn * 1_000_000_000L / rate;
                while (rate != 0 && System.nanoTime() < due) LockSupport.parkNanos(due - System.nanoTime());
                if (!undelivered.tryAcquire(number("wait", 40), TimeUnit.SECONDS)) throw new TimeoutException("deliveries have stopped");
                // A paced message counts from when it was due, so that a stall cannot hide behind fewer sends.
                send(sent.getAndIncrement(), rate == 0 ? System.nanoTime() : due);
            }
            return null;
        };
        for (Future<Void> done : pool.invokeAll(Collections.nCopies(threads, work))) done.get();
        return (delivered.get() - before) / ((System.nanoTime() - began) / 1e9);
    }

    static void waitForDeliveries(int seconds) throws InterruptedException {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(seconds);
        while (delivered.get() + failed.get() < sent.get() && System.nanoTime() < deadline) Thread.sleep(2);
    }

    static void report(String phase) {
        long seconds = TimeUnit.NANOSECONDS.toSeconds(System.nanoTime() - STARTED);
        System.err.println(seconds + " s: " + phase + "; " + sent + " sent, " + delivered + " delivered");
    }

    static void send(long number, long sentAt) {
        byte[] body = ByteBuffer.allocate(BODY_BYTES).putLong(number).putLong(sentAt).array();
        try {
            producer.send(PROVIDER.newMessageBuilder().setTopic(topic).setLiteTopic("chat-" + number % names).setBody(body).build());
        } catch (ClientException error) {
            if (failed.getAndIncrement() == 0) System.err.println("first failure: " + error);
            undelivered.release();
        }
    }

    /** The CPU time of the processes in `pids` so far. */
    static long cpuNanos() {
        long nanos = 0;
        for (String pid : OPTIONS.getOrDefault("pids", "").split(",")) {
            if (pid.isEmpty()) continue;
            nanos += ProcessHandle.of(Long.parseLong(pid)).orElseThrow().info().totalCpuDuration().orElse(Duration.ZERO).toNanos();
        }
        return nanos;
    }

    static double quantileMillis(long[] sorted, double share) {
        return sorted.length == 0 ? 0 : sorted[(int) Math.min(sorted.length - 1, share * sorted.length)] / 1e6;
    }
}
