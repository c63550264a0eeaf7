export {
  type SqlTransactionOptions,
  type SqlTransactionResult,
  sqlTransaction,
} from '../primitives/join/sql-transaction.ts'
export { type Inbox, type InboxOptions, inbox, inboxTables } from './inbox/inbox.ts'
export type { Destination, RemoteSendOptions, SentLater } from './outbox/destination.ts'
export { type Outbox, type OutboxDeadLetter, type OutboxOptions, outbox } from './outbox/outbox.ts'
export { outboxTables } from './outbox/outbox-table.ts'
export type { ConsumeAllOptions, ConsumeOptions, ConsumerOptions } from './queue/consume-options.ts'
export type { DeadLetter, Redriven, RedriveOptions } from './queue/dead-letters.ts'
export type {
  BatchAnswer,
  BatchHandler,
  BatchItem,
  Delivery,
  Handler,
  MessageInfo,
} from './queue/handler.ts'
export type { MessageOptions, RoomOptions } from './queue/message-options.ts'
export type { Queue, QueueOptions, QueueStats, SendOptions } from './queue/queue.ts'
export { queue } from './queue/queue.ts'
export type { MessageToSend } from './queue/sender.ts'
export type { Group, GroupConsumeOptions, GroupStats } from './topic/group.ts'
export type { Topic, TopicOptions } from './topic/topic.ts'
export { topic } from './topic/topic.ts'
export type { EntryOptions, EntryToSend } from './topic/topic-sender.ts'
export type { GroupOptions } from './topic/types.ts'
export { halfMessageTables } from './transactional-message/commit-marker.ts'
export {
  type CheckBackAnswer,
  type CheckBackRequest,
  type CheckedMessage,
  type CheckedMessageOptions,
  type CheckedWork,
  type HalfMessage,
  type ParkedMessage,
  type TransactionalMessage,
  type TransactionalMessageOptions,
  transactionalMessage,
} from './transactional-message/transactional-message.ts'
export type { WebhookTarget } from './webhook/credentials.ts'
export {
  type ReceivedWebhook,
  verifyWebhook,
  type WebhookRequest,
} from './webhook/signature.ts'
export {
  type GivenUpWebhook,
  type Webhook,
  type WebhookOptions,
  type WebhookView,
  webhook,
} from './webhook/webhook.ts'
