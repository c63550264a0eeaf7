
CREATE TABLE IF NOT EXISTS holdfast_answer (
  id VARBINARY(1500) NOT NULL,
  request VARBINARY(64) NOT NULL,
  answer LONGTEXT NOT NULL,
  forget_at BIGINT NOT NULL,
  PRIMARY KEY (id, request),
  KEY holdfast_answer_age (forget_at)
) ENGINE=InnoDB CHARACTER SET utf8mb4
;
