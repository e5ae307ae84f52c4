<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>millrace</groupId>
  <artifactId>kcl1</artifactId>
  <version>1</version>
  <description>The Kinesis Client Library 1.15.</description>
  <dependencies>
    <dependency>
      <groupId>com.amazonaws</groupId>
      <artifactId>amazon-kinesis-client</artifactId>
      <version>1.15.3</version>
    </dependency>
  </dependencies>
</project>
