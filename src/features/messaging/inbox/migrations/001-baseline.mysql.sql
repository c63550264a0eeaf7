
CREATE TABLE IF NOT EXISTS holdfast_inbox (
  inbox VARBINARY(900) NOT NULL,
  id VARBINARY(800) NOT NULL,
  at BIGINT NOT NULL,
  PRIMARY KEY (inbox, id),
  KEY holdfast_inbox_age (inbox, at)
) ENGINE=InnoDB
;
