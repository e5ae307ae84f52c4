<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>millrace</groupId>
  <artifactId>video</artifactId>
  <version>1</version>
  <description>The Kinesis Video Streams parser library, which depends on the PutMedia client for Java.</description>
  <dependencies>
    <dependency>
      <groupId>com.amazonaws</groupId>
      <artifactId>amazon-kinesis-video-streams-parser-library</artifactId>
      <version>1.2.5</version>
    </dependency>
  </dependencies>
</project>
