<?xml version="1.0" encoding="UTF-8"?>
<!-- Jackson as published, for the test of typed messages. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>broker-trio</groupId>
  <artifactId>jackson</artifactId>
  <version>1</version>
  <dependencies>
    <dependency><groupId>com.fasterxml.jackson.datatype</groupId><artifactId>jackson-datatype-jsr310</artifactId><version>2.18.2</version></dependency>
  </dependencies>
</project>
