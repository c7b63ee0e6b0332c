// Sends a message with ali-ons and consumes it: node access.js NAMESRV TOPIC USER:SECRET
'use strict';
const { Producer, Consumer, Message } = require('ali-ons');
const [nameSrv, topic, account] = process.argv.slice(2);
const [accessKeyId, accessKeySecret] = account.split(':');
const logger = { info() {}, warn() {}, error() {}, debug() {} };
const httpclient = { request: async () => ({ status: 200, data: nameSrv }) };
const common = { httpclient, nameSrv, accessKeyId, accessKeySecret, logger };

function end(outcome) {
  console.log(`@${outcome}`);
  process.exit(0);
}

async function main() {
  const producer = new Producer({ ...common, producerGroup: 'node' });
  await producer.ready();
  await producer.send(new Message(topic, 'größe', 'hello'));
  const consumer = new Consumer({ ...common, consumerGroup: topic, consumeFromWhere: 'CONSUME_FROM_FIRST_OFFSET' });
  consumer.subscribe(topic, '*', async (message) => end(message.body));
}
main().catch((error) => end(error.message));
