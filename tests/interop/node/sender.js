// Sends with the published ali-ons client on its defaults: node sender.js NAMESRV
// ../ways_to_send.py describes its input and output.
'use strict';
const readline = require('node:readline');
const { Producer, Message } = require('ali-ons');
const nameSrv = process.argv[2];
const logger = { info() {}, warn() {}, error: console.error, debug() {} };
// The client insists on an HTTP client, with which it would ask Alibaba Cloud for nameservers.
const httpclient = { request: async () => ({ status: 200, data: nameSrv }) };
const producer = new Producer({ httpclient, nameSrv, accessKeyId: 'a', accessKeySecret: 's', logger, producerGroup: 'node' });
const respond = value => console.log('@' + JSON.stringify(value));

readline.createInterface({ input: process.stdin }).on('line', line => {
  const [number, , topic, body] = line.split(' ');
  const id = Number(number);
  producer.send(new Message(topic, '', body)).then(
    () => respond({ id, value: true }),
    error => respond({ id, kind: error.name, error: error.message }),
  );
}).on('close', () => process.exit(0));
producer.ready().then(() => respond({ id: 0, value: true }));
