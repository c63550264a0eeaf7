-- | The last command that an aggregate has published to a topic.
CREATE TABLE IF NOT EXISTS holdfast_event_publisher (
  aggregate VARBINARY(900) NOT NULL,
  topic VARBINARY(900) NOT NULL,
  position BIGINT NOT NULL,
  id VARBINARY(800) NOT NULL,
  PRIMARY KEY (aggregate, topic)
) ENGINE=InnoDB
;
