<?xml version="1.0" encoding="UTF-8"?>
<!-- The published Java client of RocketMQ 5.2, the last that does not repeat a send after code 2. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>broker-trio</groupId>
  <artifactId>java52</artifactId>
  <version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-client</artifactId><version>5.2.0</version></dependency>
  </dependencies>
</project>
