import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.Base64;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executors;

import com.alibaba.fastjson2.JSON;
import com.alibaba.fastjson2.JSONWriter.Feature;
import io.netty.channel.ChannelHandlerContext;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.consumer.PullResult;
import org.apache.rocketmq.client.producer.selector.SelectMessageQueueByHash;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.remoting.netty.NettyRemotingServer;
import org.apache.rocketmq.remoting.netty.NettyRequestProcessor;
import org.apache.rocketmq.remoting.netty.NettyServerConfig;
import org.apache.rocketmq.remoting.protocol.RemotingCommand;
import org.apache.rocketmq.remoting.protocol.RequestCode;
import org.apache.rocketmq.remoting.protocol.ResponseCode;
import org.apache.rocketmq.remoting.protocol.route.BrokerData;
import org.apache.rocketmq.remoting.protocol.route.QueueData;
import org.apache.rocketmq.remoting.protocol.route.TopicRouteData;

/**
 * Peer NAME_SERVER_PORT BROKER_ADDRESS QUEUES ACCESS_KEY SECRET_KEY
 *
 * A stand-in for the name server, built from RocketMQ's own network server and route classes, which routes every topic
 * but "missing" to one broker. And RocketMQ's own consumer: for each topic name on stdin it prints all messages as JSON.
 */
@SuppressWarnings("deprecation")
public class Peer implements NettyRequestProcessor {
    private final TopicRouteData route = new TopicRouteData();

    Peer(String broker, int queues) {
        QueueData data = new QueueData();
        data.setBrokerName("broker-a");
        data.setReadQueueNums(queues);
        data.setWriteQueueNums(queues);
        data.setPerm(6);
        route.setQueueDatas(new ArrayList<>(List.of(data)));
        route.setBrokerDatas(new ArrayList<>(List.of(new BrokerData("test", "broker-a", new HashMap<>(Map.of(0L, broker))))));
    }

    @Override
    public RemotingCommand processRequest(ChannelHandlerContext ctx, RemotingCommand request) {
        if (request.getExtFields().get("topic").equals("missing"))
            return RemotingCommand.createResponseCommand(ResponseCode.TOPIC_NOT_EXIST, "no route");
        RemotingCommand response = RemotingCommand.createResponseCommand(ResponseCode.SUCCESS, null);
        // Both encodings of real name servers: that before 4.9.4, and today's.
        response.setBody(request.getExtFields().get("topic").equals("forms") ? route.encode()
            : route.encode(Feature.BrowserCompatible, Feature.SortMapEntriesByKeys));
        return response;
    }

    @Override
    public boolean rejectRequest() {
        return false;
    }

    static List<Object> read(DefaultMQPullConsumer consumer, String topic) throws Exception {
        List<MessageQueue> queues = new ArrayList<>(consumer.fetchSubscribeMessageQueues(topic));
        List<Object> all = new ArrayList<>();
        Collections.sort(queues);
        for (MessageQueue queue : queues) {
            PullResult result = consumer.pull(queue, "*", 0, 32);
            for (; result.getMsgFoundList() != null && !result.getMsgFoundList().isEmpty();
                 result = consumer.pull(queue, "*", result.getNextBeginOffset(), 32))
                for (MessageExt m : result.getMsgFoundList())
                    all.add(Map.of("id", m.getMsgId(), "queue", m.getQueueId(), "properties", m.getProperties(),
                        "body", Base64.getEncoder().encodeToString(m.getBody()),
                        "java_queue", m.getKeys() == null ? -1
                            : new SelectMessageQueueByHash().select(queues, m, m.getKeys()).getQueueId()));
        }
        return all;
    }

    public static void main(String[] args) throws Exception {
        NettyServerConfig config = new NettyServerConfig();
        config.setBindAddress("127.0.0.1");
        config.setListenPort(Integer.parseInt(args[0]));
        NettyRemotingServer server = new NettyRemotingServer(config);
        server.registerProcessor(RequestCode.GET_ROUTEINFO_BY_TOPIC, new Peer(args[1], Integer.parseInt(args[2])),
            Executors.newSingleThreadExecutor());
        server.start();

        DefaultMQPullConsumer consumer =
            new DefaultMQPullConsumer("readers", new AclClientRPCHook(new SessionCredentials(args[3], args[4])));
        consumer.setNamesrvAddr("127.0.0.1:" + args[0]);
        consumer.start();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        try {
            for (String topic; (topic = in.readLine()) != null;)
                System.out.println(JSON.toJSONString(read(consumer, topic), Feature.EscapeNoneAscii));
        } catch (Exception e) {
            e.printStackTrace();
        }
        Runtime.getRuntime().halt(0);
    }
}
