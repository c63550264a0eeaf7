-- | Numbers the dead letters. Every release draws from this one sequence, so positions stay ordered while two of them run.
create sequence if not exists holdfast_queue_position engine = InnoDB
;
