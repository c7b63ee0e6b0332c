// Sends with the starter's template and consumes with its listeners. ../test_spring.py runs it.
import org.apache.rocketmq.spring.annotation.*;
import org.apache.rocketmq.spring.core.*;
import org.springframework.boot.*;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.*;
import org.springframework.messaging.Message;
import org.springframework.messaging.support.MessageBuilder;

@Configuration
@EnableAutoConfiguration
public class SpringShop {
    static final java.util.concurrent.CountDownLatch UNCONSUMED = new java.util.concurrent.CountDownLatch(4);

    public static class Order {
        public String state;

        static Order in(String state) {
            var order = new Order();
            order.state = state;
            return order;
        }
    }

    @org.springframework.stereotype.Component
    @RocketMQMessageListener(topic = "${topic}", consumerGroup = "${topic}", consumeMode = ConsumeMode.ORDERLY)
    public static class Reader implements RocketMQListener<Order> {
        @Override
        public void onMessage(Order order) {
            System.out.println("@" + order.state);
            UNCONSUMED.countDown();
        }
    }

    @RocketMQTransactionListener
    public static class Decider implements RocketMQLocalTransactionListener {
        @Override
        public RocketMQLocalTransactionState executeLocalTransaction(Message half, Object decision) {
            return (RocketMQLocalTransactionState) decision;
        }

        @Override
        public RocketMQLocalTransactionState checkLocalTransaction(Message half) {
            return RocketMQLocalTransactionState.UNKNOWN;
        }
    }

    static void decide(RocketMQTemplate template, String topic, String state, RocketMQLocalTransactionState decision) {
        template.sendMessageInTransaction(topic, MessageBuilder.withPayload(Order.in(state)).build(), decision);
    }

    public static void main(String[] args) throws Exception {
        var context = SpringApplication.run(SpringShop.class, args);
        var template = context.getBean(RocketMQTemplate.class);
        var topic = context.getEnvironment().getProperty("topic");
        template.syncSend(topic, Order.in("placed"));
        template.syncSendOrderly(topic, Order.in("paid"), "order-1");
        template.syncSendOrderly(topic + ":tagged", Order.in("packed"), "order-1");
        decide(template, topic, "rolled back", RocketMQLocalTransactionState.ROLLBACK);
        decide(template, topic, "committed", RocketMQLocalTransactionState.COMMIT);
        UNCONSUMED.await();
        System.exit(SpringApplication.exit(context));
    }
}
