import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.remoting.RPCHook;

/** Signs the requests of this machine's clients, if -Daccount.user and -Daccount.secret are set. */
class Account {
    static final String NAMESPACE = System.getProperty("account.namespace");
    static final RPCHook HOOK = System.getProperty("account.user") == null ? null : new AclClientRPCHook(
        new SessionCredentials(System.getProperty("account.user"), System.getProperty("account.secret")));
}
