import java.time.Duration;
import java.util.*;
import java.nio.charset.StandardCharsets;
import org.apache.rocketmq.client.apis.*;
import org.apache.rocketmq.client.apis.producer.Producer;

/** Grpc PROXY TOPIC USER:SECRET...: each account sends a message. Prints each outcome after an @. */
public class Grpc {
    public static void main(String[] words) {
        ClientServiceProvider provider = ClientServiceProvider.loadService();
        for (String account : Arrays.copyOfRange(words, 2, words.length)) {
            String[] parts = account.split(":");
            ClientConfigurationBuilder settings = ClientConfiguration.newBuilder()
                .setEndpoints(words[0]).setRequestTimeout(Duration.ofSeconds(30));
            if (parts.length > 0) settings.setCredentialProvider(new StaticSessionCredentialsProvider(parts[0], parts[1]));
            try {
                Producer producer = provider.newProducerBuilder().setClientConfiguration(settings.build()).build();
                producer.send(provider.newMessageBuilder().setTopic(words[1]).setBody("hello".getBytes(StandardCharsets.UTF_8)).build());
                System.out.println("@sent");
            } catch (Exception error) {
                System.out.println("@" + (error + " " + error.getCause()).replace('\n', ' '));
            }
        }
        Runtime.getRuntime().halt(0);
    }
}
