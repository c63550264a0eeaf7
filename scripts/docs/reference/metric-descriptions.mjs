/**
 * What each counter and histogram means, by the name that the code gives it. Gauges have their help text in the code.
 */
export const metricSections = {
  'Jobs and schedules': {
    jobsBegun: 'Jobs that were added. A call that joins an existing job does not count.',
    jobsEnded: 'Jobs that ended.',
    jobsRetried: 'Failed attempts after which the job was scheduled again.',
    jobsDeferred: 'How often the next job of a group was over a quota, and went back to waiting.',
    jobLeasesExpired: "Jobs and runs that were taken over because a worker's lease had expired.",
    jobWaitedMs:
      'The time from when a job was due until its first attempt started. Retries are not measured.',
    scheduleLagMs: 'The time from when a scheduled job was due until it was added.',
  },
  Workflows: {
    workflowsBegun: 'Runs that were added.',
    workflowsEnded: 'Runs that ended.',
    workflowsParked: 'Runs that were parked.',
    workflowsPassedOn: 'Runs that this process could not execute, and left to another.',
    workflowMs: 'The time from the creation of a run to its end, including its waits.',
    workflowStepsRun: 'Steps that were executed, by how they ended.',
    workflowCompensationsRun: 'Compensations that were executed, by how they ended.',
    workflowStepMs: 'The duration of one attempt of a step.',
    workflowSignalsSent: 'Signals that a run accepted.',
  },
  Messaging: {
    queueSent: 'Messages that were sent.',
    queueRefused: 'Sends that were refused because the queue was full.',
    queueHandled: 'Messages whose handler succeeded.',
    queueRetried: 'Failed deliveries that will be retried.',
    queueDead: 'Messages that became dead letters.',
    queueWaitedMs:
      'The time from sending a message until its first delivery. Retries are not measured.',
    topicSent: 'Messages that were published.',
    topicHandled: 'Messages that a consumer group handled.',
    topicRepeated: 'Duplicates that a consumer group skipped.',
    outboxSent: 'Messages that the relay passed to their destination.',
    outboxStreamed: 'Messages that the relay found through logical decoding.',
    outboxWalBytes: "The write-ahead log that Postgres keeps for the outbox's replication slot.",
    webhookAttempts: 'Delivery attempts, by how they ended.',
  },
  'Locks and leases': {
    leasesAcquired: 'Leases that were acquired, including those that Holdfast takes for itself.',
    leasesLost: 'Leases that ended before their holder released them. Work may have overlapped.',
    leaseRenewalMs:
      'The duration of a renewal, unless it failed with an error. Compare it with `ttlMs`.',
    leaseRenewalsFailed: 'Renewals that failed.',
  },
  Transactions: {
    sagasEnded: 'Sagas that ended.',
    sagasParked: 'Sagas that were parked.',
    sagasInterrupted:
      'Executions that lost their lease or their store. The next owner continues them.',
    sagasUnclaimable:
      'Waiting sagas whose definition this process lacks, counted when it first finds them.',
    transactionsEnded: 'TCC transactions and two- or three-phase commits that ended.',
    transactionConflicts: 'Attempts that ended in a serialization failure or a deadlock.',
    inDoubtAgeMs:
      'The age of the oldest prepared branch at each recovery scan. Such a branch holds its locks.',
    orphanedBranchesSeen: 'Prepared branches that no record owns, counted again at each scan.',
    idempotentReplays: 'Repeated requests that got the stored response.',
  },
  'Caches and sessions': {
    cacheReads: 'Reads of a key: the sum of the three kinds of hit and the misses.',
    cacheNearHits: 'Reads that the in-process tier served.',
    cacheSharedHits:
      'Reads that found a fresh value, or a cached "not found", in the shared store.',
    cacheStaleHits: 'Reads that found a value past `freshMs`, but within `staleMs`.',
    cacheMisses: 'Reads that found no usable value.',
    cacheLoads: 'Calls of `load` or `loadAll`. Concurrent misses of a key share one.',
    cacheLoadsFailed:
      'Loads that threw or timed out, also while waiting for a slot. Refusals and abandoned loads do not count.',
    cacheLoadMs: 'The duration of a successful load, including its wait for a `concurrency` slot.',
    cacheAgeMs: 'The age of values read from the shared store, for a sample of the hits.',
    cacheEvictions: 'Entries that the in-process tier evicted.',
    cacheLinesTransferred: 'With `mesi`: values that were passed between processes.',
    sessionsCreated: 'Sessions that were created.',
    sessionsRefused: 'Session ids that were not accepted.',
  },
  'Shards and replicas': {
    shardPauseMs: 'How long a transaction waited for a bucket that was being moved.',
    bucketsMoved: 'Buckets that a resharding moved.',
    splitReads: 'Reads, by the replica or primary that served them.',
  },
  Search: {
    searchDocumentsCopied:
      'Documents and deletions that were copied to another generation of an index.',
    searchLagMs: 'The age of each batch of table changes when an index begins to apply it.',
    searchRows:
      'Rows that an index has loaded from its table: indexed, rejected as invalid, or failed to load.',
  },
  'Event sourcing and backups': {
    aggregateCommands: 'Commands of an aggregate, by their result.',
    aggregateConflicts: 'Attempts of a command that met a concurrent change.',
    projectionCommands: 'Commands whose events a projection applied.',
    projectionLagMs:
      'The age of the oldest waiting event, at each batch and every ten seconds of a stall.',
    backupLagMs:
      'How far the archived log is behind the present. It is measured every `logEveryMs`, also while uploads fail.',
    backupDrillMs: 'The duration of a test restore.',
    backupFailures: 'Steps of a backup that failed.',
  },
  Services: {
    rpcCalls: 'Calls that a client made. A stream counts when it ends.',
    rpcCallMs: 'The duration of a call at the client, including retries.',
    rpcCallsServed: 'Calls that the server answered with a result or a refusal of the handler.',
    rpcCallsFailed: 'Calls whose handler failed.',
    rpcCallsRefused: 'Calls that the server rejected before their handler ran, as under overload.',
    rpcCallsDropped:
      'Waiting calls that were dropped because their deadline passed or their caller left.',
    rpcServedMs: 'The duration of a call at the server.',
    callsRefused: 'Calls that access control denied.',
    upstreamCalls: 'Calls through an upstream.',
    upstreamCallMs: 'The duration of such a call, including retries.',
    upstreamRetries: 'Further attempts of such calls.',
    upstreamRetriesDenied: 'Retries that the retry budget prevented.',
    gatewayResponseMs: "The time until an endpoint's response began.",
    gatewayRetries: 'Requests that were sent again.',
    gatewayFailures:
      'Requests of a route that failed, including responses with a status of 500 or more.',
    gatewayProblems: 'Error responses that the gateway itself produced.',
  },
  'Resilience policies': {
    retries: 'Further attempts that `retry` made.',
    limiterAllowed: 'Calls that a limiter allowed.',
    limiterRejected:
      'Calls that a limiter rejected. `wait` counts only if it gives up, and `takeAll` only for the limits that were reached.',
    policyRejected:
      'Calls that a rule rejected without making them. The rule is `forcedOpen` while a dynamic rule holds the circuit open.',
    policyTimeouts: 'Attempts that a `timeout` gave up.',
    hedges: 'Additional attempts that `hedge` started.',
    concurrencyLimit: 'The limits that `adaptiveLimit` has chosen.',
  },
  'Streams and logs': {
    aggregationEvents: 'Events of a windowed aggregation: `counted`, `late` or `rejected`.',
    logLinesCollected: 'Log lines that were stored.',
    logLinesDropped: 'Log lines that the OTLP receiver did not accept.',
    logBytesLost: 'Bytes of log files that disappeared before they were read.',
  },
  'Clusters and peers': {
    clusterLeaderChanges: 'Terms in which this member has seen a leader.',
    clusterSnapshots: 'Snapshots that were `saved`, `sent` or `installed`.',
    raftLinksOpened: 'Connections to another member that were opened.',
    raftLinksLost: 'Connections to another member that were lost.',
    raftStrangersRefused: 'Connections that were not accepted as those of a member.',
    hashTableHops: 'The hops of a lookup in the distributed hash table.',
  },
  'The process': {
    events: 'Warnings and errors that were logged.',
    eventLoopDelayMs: 'How late the event loop ran a timer.',
    gcPauseMs: 'Pauses for garbage collection.',
    callsShed: 'Waiting calls that an overloaded queue refused, or whose deadline passed in it.',
    metricReadsFailed: 'Sources of gauges that failed or timed out during a scrape.',
    metricValuesDropped:
      'Values that were negative or not finite, or whose name could not be registered.',
  },
}

/** The labels that the type of the recording call does not show. */
export const hiddenLabels = {
  rpcCalls: ['service', 'procedure', 'outcome'],
  rpcCallMs: ['service', 'procedure', 'outcome'],
  retries: ['policy'],
  hedges: ['policy'],
  policyRejected: ['policy', 'rule'],
  policyTimeouts: ['policy'],
  concurrencyLimit: ['policy'],
}
