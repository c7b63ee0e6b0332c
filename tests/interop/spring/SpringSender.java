// Sends with the starter's template on its defaults. ../ways_to_send.py describes its input and output.
import java.util.*;
import java.util.concurrent.CompletableFuture;
import org.apache.rocketmq.client.producer.*;
import org.apache.rocketmq.spring.annotation.RocketMQTransactionListener;
import org.apache.rocketmq.spring.core.*;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Configuration;
import org.springframework.messaging.Message;
import org.springframework.messaging.support.MessageBuilder;

@Configuration
@EnableAutoConfiguration
public class SpringSender {
    @RocketMQTransactionListener
    public static class Committer implements RocketMQLocalTransactionListener {
        @Override
        public RocketMQLocalTransactionState executeLocalTransaction(Message half, Object argument) {
            return RocketMQLocalTransactionState.COMMIT;
        }

        @Override
        public RocketMQLocalTransactionState checkLocalTransaction(Message half) {
            return RocketMQLocalTransactionState.COMMIT;
        }
    }

    static class Outcome extends CompletableFuture<SendResult> implements SendCallback {
        public void onSuccess(SendResult result) { complete(result); }

        public void onException(Throwable error) { completeExceptionally(error); }
    }

    static void send(RocketMQTemplate template, String way, String topic, String[] bodies) throws Exception {
        List<Message<String>> messages = Arrays.stream(bodies).map(body -> MessageBuilder.withPayload(body).build()).toList();
        switch (way) {
            case "sync" -> template.syncSend(topic, bodies[0]);
            case "convert-and-send" -> template.convertAndSend(topic, bodies[0]);
            case "orderly" -> template.syncSendOrderly(topic, bodies[0], "key");
            case "batch" -> template.syncSend(topic, messages);
            case "transaction" -> template.sendMessageInTransaction(topic, messages.get(0), null);
            case "async" -> {
                var outcome = new Outcome();
                template.asyncSend(topic, bodies[0], outcome);
                outcome.get();
            }
            default -> throw new IllegalArgumentException(way);
        }
    }

    static void respond(RocketMQTemplate template, String[] words) {
        String outcome = "\"value\":true";
        try {
            send(template, words[1], words[2], words[3].split(","));
        } catch (Exception error) {
            String text = error.toString().replaceAll("[^ -~]|[\"\\\\]", " ");
            outcome = "\"kind\":\"" + error.getClass().getSimpleName() + "\",\"error\":\"" + text + "\"";
        }
        System.out.println("@{\"id\":" + words[0] + "," + outcome + "}");
    }

    public static void main(String[] args) {
        var template = SpringApplication.run(SpringSender.class, args).getBean(RocketMQTemplate.class);
        System.out.println("@{\"id\":0,\"value\":true}");
        for (var input = new Scanner(System.in); input.hasNextLine(); ) {
            String[] words = input.nextLine().split(" ");
            new Thread(() -> respond(template, words)).start();
        }
        Runtime.getRuntime().halt(0);
    }
}
