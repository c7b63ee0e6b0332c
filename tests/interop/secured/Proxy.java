import org.apache.rocketmq.proxy.ProxyStartup;
import org.apache.rocketmq.acl.common.*;
import org.apache.rocketmq.client.impl.MQClientManager;
import org.apache.rocketmq.client.producer.DefaultMQProducer;

/** Proxy NAMESRV USER SECRET CONFIG: starts Apache's proxy. */
public class Proxy {
    public static void main(String[] words) throws Exception {
        // The proxy ends if its first request takes 3 s, as loading TLS does on a busy machine.
        DefaultMQProducer first = new DefaultMQProducer("first", new AclClientRPCHook(new SessionCredentials(words[1], words[2])));
        first.setNamesrvAddr(words[0]);
        first.start();
        MQClientManager.getInstance().getOrCreateMQClientInstance(first).getMQClientAPIImpl().getTopicRouteInfoFromNameServer("TBW102", 60_000);
        first.shutdown();
        ProxyStartup.main(new String[] {"-pc", words[3]});
    }
}
