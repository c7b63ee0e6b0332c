import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.*;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;

/**
 * Runs the load of `peers services` one round at a time, for tests/bench/services.py. Each line of the
 * input is NAMESERVER RATE SECONDS FLOODERS and options, or "close", and is answered with "@" and JSON.
 * The clients of a nameserver are made at its first round, and stay until "close".
 */
public class WarmServices {
    static final String FLOODED = "Flooded";

    public static void main(String[] words) throws Exception {
        Services.exitIfThisThreadFails();
        Map<String, Services.Cluster> clusters = new HashMap<>();
        Map<String, DefaultMQProducer> flooders = new HashMap<>();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            if (line.equals("close")) {
                clusters.values().forEach(Services.Cluster::close);
                clusters.clear();
                System.out.println("@{}");
                continue;
            }
            String[] asked = line.split(" ");
            for (String word : Arrays.copyOfRange(asked, 4, asked.length)) Services.OPT.put(word.split("=", 2)[0], word.split("=", 2)[1]);
            String nameserver = asked[0];
            if (!clusters.containsKey(nameserver)) {
                Services.Cluster opened = new Services.Cluster(nameserver, "");
                clusters.put(nameserver, opened);
                // With `spare`, the last producer and its connection are kept for floods.
                if (Services.OPT.containsKey("spare")) flooders.put(nameserver, opened.producers.remove(opened.producers.size() - 1));
            }
            Services.Cluster cluster = clusters.get(nameserver);
            int seconds = Integer.parseInt(asked[2]);
            AtomicLong stored = new AtomicLong(), refused = new AtomicLong();
            long until = System.nanoTime() + seconds * 1_000_000_000L, before = cluster.sent.get();
            List<Thread> flood = new ArrayList<>();
            for (int n = Integer.parseInt(asked[3]); n > 0; n--) flood.add(new Thread(() -> flood(flooders.get(nameserver), until, stored, refused)));
            flood.forEach(Thread::start);
            double[] figures = cluster.run(Integer.parseInt(asked[1]), seconds);
            for (Thread thread : flood) thread.join();
            StringBuilder answer = new StringBuilder("@{\"messages\":" + (cluster.sent.get() - before));
            for (int n = 0; n < figures.length; n++)
                if (!Services.NAMES[n].equals("broker_us")) answer.append(String.format(Locale.ROOT, ",\"%s\":%.3f", Services.NAMES[n], figures[n]));
            System.out.println(answer + ",\"flood_stored\":" + stored + ",\"flood_refused\":" + refused + "}");
        }
        System.exit(0);
    }

    static void flood(DefaultMQProducer producer, long until, AtomicLong stored, AtomicLong refused) {
        producer.setRetryTimesWhenSendFailed(0);
        while (System.nanoTime() < until) {
            try {
                producer.send(new Message(FLOODED, new byte[128]));
                stored.incrementAndGet();
            } catch (Exception error) {
                if (String.valueOf(error).contains("[QUOTA]") || String.valueOf(error.getCause()).contains("[QUOTA]")) refused.incrementAndGet();
                else System.err.println("the flood failed for another reason than its quota: " + error);
            }
        }
    }
}
