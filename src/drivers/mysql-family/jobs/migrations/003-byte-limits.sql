-- | Padding lets a journal grow without an update of its job, which would log the input. One update counts many entries
-- | that have no effect, and later appends overwrite those.
-- |
-- | Reads hide the entries after `used`, and the first write that brings no padding deletes them. A row that does not
-- | match its job's lease and entries was left by release 0.4 or earlier. That padding is a part of the journal, and
-- | the row stays, so that the job is not padded again.
create table if not exists holdfast_job_padding (
    job bigint not null primary key, -- its seq
    job_lease varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null,
    job_entries int not null,
    used int not null,
    last_receipt varchar(200) character set utf8mb4 collate utf8mb4_0900_bin -- if it is newer than the job's
  ) engine = InnoDB row_format = dynamic
;
