<?xml version="1.0" encoding="UTF-8"?>
<!-- Builds the example together with the client of this checkout, so that nothing is installed. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>com.example</groupId>
  <artifactId>payments-with-onced</artifactId>
  <version>1</version>
  <packaging>pom</packaging>

  <modules>
    <module>../../clients/java</module>
    <module>pom.xml</module>
  </modules>
</project>
