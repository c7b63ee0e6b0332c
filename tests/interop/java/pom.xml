<?xml version="1.0" encoding="UTF-8"?>
<!-- The unmodified Apache client and admin library, as published: what the interop tests drive. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>broker-trio</groupId>
  <artifactId>interop</artifactId>
  <version>1</version>
  <properties><rocketmq.version>5.5.1</rocketmq.version></properties>
  <dependencies>
    <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-client</artifactId><version>${rocketmq.version}</version></dependency>
    <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-tools</artifactId><version>${rocketmq.version}</version></dependency>
    <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-filter</artifactId><version>${rocketmq.version}</version></dependency>
  </dependencies>
</project>
