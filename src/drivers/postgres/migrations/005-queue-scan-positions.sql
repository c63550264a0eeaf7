-- | Lets `holdfast_queue_consumers` skip the old versions of the rows of consumers.
create index if not exists holdfast_queue_consumer_order on holdfast_queue_consumer (queue, id)
;
