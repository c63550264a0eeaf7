-- | The last command that an aggregate has published to a topic.
CREATE TABLE IF NOT EXISTS holdfast_event_publisher (
  aggregate TEXT NOT NULL,
  topic TEXT NOT NULL,
  position BIGINT NOT NULL,
  id TEXT NOT NULL,
  PRIMARY KEY (aggregate, topic)
)
;
