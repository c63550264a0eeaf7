-- | Numbers the dead letters. MySQL has no sequences, so this table stays empty, and only its counter is used.
create table if not exists holdfast_queue_position (id bigint not null auto_increment primary key) engine = InnoDB
;
