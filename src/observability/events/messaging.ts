/**
 * The events of queues, topics, outboxes and webhooks.
 */
import { debug, error, info, type Section, warn } from './description.ts'

export const messages: Section = {
  messageFailed: {
    ...warn(
      '{queue}: message {id} failed[ on attempt {attempt}[ of {attemptsMax}]][: {error}][; {next}]',
    ),
    except: { field: 'next', value: 'dead letter', level: 'error' },
  },
  deliveryLost: warn(
    '{queue}: the right to work on message {id} was lost[: {error}]; it is delivered again',
  ),
  settlementLost: warn(
    '{queue}: message {id} was finished, but no longer held; it is delivered again',
  ),
  settlementFailed: error('{queue}: message {id} could not be settled[: {error}]'),
  messageVersionUnknown: info(
    '{queue}: message {id} has a version or a secret that this process does not know; left to others[; {next}]',
  ),
  messageNeedsCodec: warn(
    '{queue}: message {id} was sent with a codec, and this process has none; set the same codec here[; {next}]',
  ),
  consumerDelayed: warn(
    '{queue}: its store cannot be opened, so nothing is consumed[: {error}][; {next}]',
  ),
  queuesComposed: info(
    'the engine of the queues lacks {added}; added over records, for {writes} small writes for each message with an id',
  ),
  logsComposed: info(
    'the broker keeps the entries of topics; {added} are in records, which all processes must share, for a read and a small write for each commit',
  ),
  claimFailed: warn('{queue}: could not ask for messages[: {error}][; {next}]'),
  workDropped: error('{queue}: the queue is full, the oldest went: {dropped} × {what}'),
  partitionDelayed: warn(
    '{group}: a store did not answer, so partition {partition} waits[: {error}][; {next}]',
  ),
  entriesMissed: error(
    '{group}: messages of partition {partition} were removed before the group had read them; keep them longer or add processes',
  ),
  positionLost: warn('{name}: another reader took over from this position; this one stops'),
  positionFlushFailed: warn(
    '{name}: the position could not be stored[: {error}]; after a crash more is read again',
  ),
}

export const outboxes: Section = {
  outboxRelayFailed: warn(
    'outbox {outbox}: messages could not be relayed[: {error}][; {next}]; they stay in the database',
  ),
  outboxStreamStarted: info('outbox {outbox}: follows commits by logical decoding'),
  outboxStreamLost: warn('outbox {outbox}: no stream[: {error}][; {next}]; it reads its table'),
  outboxBlocked: warn(
    'outbox {outbox}: {to} did not take a message[: {error}][; {next}]; the others go on',
  ),
  outboxMessageParked: error(
    'outbox {outbox}: {to} will never take message {id}[: {error}]; it is a dead letter of the outbox',
  ),
  cancelledMessageSkipped: info(
    '{queue}: message {id} is not relayed again, because it was cancelled after it was written',
  ),
  inboxNotForgotten: warn('inbox {inbox}: old ids could not be forgotten[: {error}][; {next}]'),
}

export const notifications: Section = {
  webhookDelivered: debug('{webhook}: {to} has {id}[ on attempt {attempt}]'),
  webhookFailed: warn(
    '{webhook}: {id} did not reach {to}[ on attempt {attempt}][: {error}][; {next}]',
  ),
  webhookGivenUp: error(
    '{webhook}: {id} was given up[ after {attempt} attempts][: {error}]; `redrive` begins it again',
  ),
  halfMessageDelayed: warn(
    '{name}: message {id} is not decided or not sent yet[: {error}][; {next}]',
  ),
  halfMessageRolledBack: info('{name}: message {id} was rolled back with its transaction'),
  halfMessageParked: error(
    '{name}: {to} will never take message {id}[: {error}]; `redrive` tries again',
  ),
}
