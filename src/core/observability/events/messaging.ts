/**
 * The events of queues, topics, outboxes and webhooks.
 */
import { debug, error, info, type Section, warn } from './description.ts'

export const messages: Section = {
  messageFailed: {
    ...warn(
      '{queue}: message {id} failed[ on attempt {attempt}[ of {attemptsMax}]][: {error}][; {next}][; later messages of its key {followers} until it is redriven or discarded]',
    ),
    except: { field: 'next', value: 'dead letter', level: 'error' },
  },
  deliveryLost: warn('{queue}: the lease on message {id} was lost[: {error}]; it is redelivered'),
  settlementLost: warn(
    '{queue}: message {id} was handled, but its lease was lost or its retry or dead letter was not stored; it is redelivered',
  ),
  settlementFailed: error('{queue}: the result of message {id} could not be stored[: {error}]'),
  messageVersionUnknown: info(
    '{queue}: message {id} has a version or a secret that this process does not know; it is left for other consumers[; {next}]',
  ),
  messageNeedsCodec: warn(
    '{queue}: message {id} was sent with a codec, and this process has none; set the same codec here[; {next}]',
  ),
  consumerDelayed: warn(
    '{queue}: its store cannot be opened, so nothing is consumed[: {error}][; {next}]',
  ),
  queuesComposed: info(
    'the engine of the queues lacks {added}; Holdfast emulates this with records, at {writes} small writes for each message with an id',
  ),
  logsComposed: info(
    'the broker stores the messages of topics; {added} are in records, which all processes must share, at a read and a small write for each commit',
  ),
  streamSizeChosen: warn(
    'the NATS account requires max_bytes, so new streams are limited to {sizeBytes} bytes each; set streamSizeBytesMax of nats() to choose the size',
  ),
  deliveriesLimited: warn(
    'consumer {consumer} of the NATS stream {stream} has max_deliver {deliveriesMax}; Holdfast copies a message that reaches it, so that attemptsMax decides and the message can become a dead letter',
  ),
  claimFailed: warn('{queue}: could not fetch messages[: {error}][; {next}]'),
  partitionDelayed: warn('{group}: partition {partition} waits[: {error}][; {next}]'),
  partitionsIgnored: warn(
    '{topic}: the topic keeps its {partitions} partitions, although this process names {wanted}; for another number, use a new topic, or on Kafka add partitions with its tools',
  ),
  groupDelayed: warn('{group}: its assigned partitions cannot start yet[: {error}][; {next}]'),
  groupHandedOver: info(
    '{group}: the checkpoints of {partitions} partitions moved from records to the Kafka group {groupId}',
  ),
  groupHasNoOffsets: warn(
    '{group}: the Kafka group {groupId} has no offsets in {topic}, so it starts at {start}; to continue the group of another service, check its name and id in the option existing of kafka()',
  ),
  topicNameEscaped: warn(
    '{topic}: this is the Kafka topic {escaped}, not {plain}, which also exists; to use that one, name it in the option existing of kafka()',
  ),
  groupBehind: warn(
    '{group}: a message has been unread for {oldestMs}, and the topic grows until its size limit; run the group, or remove it with deleteGroup()',
  ),
  entriesMissed: error(
    '{group}: messages of partition {partition} were removed before the group had read them, at the size limit or by a retention that ignores the group; add consumers, or raise retainMs',
  ),
  groupRewound: error(
    '{group}: the broker has lost acknowledged messages of partition {partition}; the group reads it again from offset {offset}, so some messages may be handled twice',
  ),
  positionLost: warn('{name}: another reader took over from this position; this one stops'),
  positionFlushFailed: warn(
    '{name}: the position could not be stored[: {error}]; more will be reprocessed after a crash',
  ),
}

export const outboxes: Section = {
  outboxRelayFailed: warn(
    'outbox {outbox}: messages could not be relayed[: {error}][; {next}]; they stay in the database',
  ),
  outboxStreamStarted: info('outbox {outbox}: follows commits by logical decoding'),
  outboxStreamLost: warn(
    'outbox {outbox}: the commit stream is unavailable[: {error}][; {next}]; the relay polls the table',
  ),
  databaseUnverified: warn(
    '{subject} accepted a transaction, and cannot tell whether any process reads its database[: {error}]',
  ),
  outboxBlocked: warn(
    'outbox {outbox}: {to} did not accept a message[: {error}][; {next}]; other destinations continue',
  ),
  outboxDeliveryFailed: warn(
    'outbox {outbox}: {to} did not accept message {id}[: {error}][; {next}]; other keys continue',
  ),
  outboxMessageParked: error(
    'outbox {outbox}: {to} permanently rejected message {id}[: {error}]; it is a dead letter of the outbox[; later messages of its key {followers} until it is redriven or discarded]',
  ),
  cancelledMessageSkipped: info(
    '{queue}: message {id} is not relayed again, because it was cancelled after it was written',
  ),
  inboxNotForgotten: warn('inbox {inbox}: expired ids could not be deleted[: {error}][; {next}]'),
}

export const notifications: Section = {
  webhookDelivered: debug('{webhook}: {id} was delivered to {to}[ on attempt {attempt}]'),
  webhookFailed: warn(
    '{webhook}: {id} did not reach {to}[ on attempt {attempt}][: {error}][; {next}]',
  ),
  webhookGivenUp: error(
    '{webhook}: {id} was given up[ after {attempt} attempts][: {error}]; `redrive` restarts it',
  ),
  halfMessageStillOpen: warn(
    '{name}: the transaction of message {id} seems to be open after its work has returned; the message is sent if it commits. Commit inside the work',
  ),
  halfMessageDelayed: warn(
    '{name}: message {id} could not be checked or sent yet[: {error}][; {next}]',
  ),
  halfMessageRolledBack: info('{name}: message {id} was rolled back with its transaction'),
  halfMessageParked: error(
    '{name}: message {id} is parked[: {to} permanently rejected it][: {error}]; `redrive` tries again',
  ),
  halfMessageUndecided: info(
    '{name}: check {attempt} of message {id} answered "unknown"[; {next}]',
  ),
  halfMessageCheckFailed: warn(
    '{name}: check {attempt} of message {id} failed, and counts as "unknown"[: {error}][; {next}]',
  ),
  halfMessageOverdue: warn(
    '{name}: the work of message {id} is still running after {timeoutMs}, so its signal was aborted',
  ),
  halfMessageContradicted: error(
    '{name}: the decision for message {id} was {decided}, but its work then {work}; the message is sent. Let `checkBack` answer "unknown" while the work can still run',
  ),
  halfMessageResolved: info('{name}: message {id} was decided by hand: {decision}'),
}
