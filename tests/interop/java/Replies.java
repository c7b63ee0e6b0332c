import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Map;
import org.apache.rocketmq.client.utils.MessageUtil;
import org.apache.rocketmq.common.message.*;

/** Request and reply with the unmodified client. */
class Replies {
    /** request TOPIC BODY: the body of the reply. */
    static Object request(String topic, String body, Map<String, String> opt) throws Exception {
        Message reply = Scenarios.producer(opt).request(new Message(topic, body.getBytes(UTF_8)), 40000);
        return new String(reply.getBody(), UTF_8);
    }

    /** Responds with "java:" and the request's body. */
    static void reply(MessageExt request, Map<String, String> opt) {
        byte[] body = ("java:" + new String(request.getBody(), UTF_8)).getBytes(UTF_8);
        for (int attempt = 0; ; attempt++) {
            try {
                Scenarios.producer(opt).send(MessageUtil.createReplyMessage(request, body));
                return;
            } catch (Exception e) { // a Go requester registers a second after its start
                if (attempt == 200) throw new IllegalStateException(e);
                java.util.concurrent.locks.LockSupport.parkNanos(200_000_000);
            }
        }
    }
}
