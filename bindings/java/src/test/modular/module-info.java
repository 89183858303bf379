/** An application that knows logdrive only from its Logback configuration. */
module shop {
  requires org.slf4j;
}
