export {
  type SqlTransactionOptions,
  type SqlTransactionResult,
  sqlTransaction,
} from '../core/sql/join/sql-transaction.ts'
export {
  type Inbox,
  type InboxOptions,
  inbox,
  inboxTables,
} from '../features/messaging/inbox/inbox.ts'
export type {
  Destination,
  RemoteSendOptions,
  SentLater,
} from '../features/messaging/outbox/destination.ts'
export {
  type Outbox,
  type OutboxDeadLetter,
  type OutboxOptions,
  outbox,
} from '../features/messaging/outbox/outbox.ts'
export { outboxTables } from '../features/messaging/outbox/outbox-table.ts'
export type {
  ConsumeAllOptions,
  ConsumeOptions,
  ConsumerOptions,
} from '../features/messaging/queue/consume-options.ts'
export type {
  DeadLetter,
  Redriven,
  RedriveOptions,
} from '../features/messaging/queue/dead-letters.ts'
export type {
  BatchAnswer,
  BatchHandler,
  BatchItem,
  Delivery,
  Handler,
  MessageInfo,
} from '../features/messaging/queue/handler.ts'
export type { MessageOptions, RoomOptions } from '../features/messaging/queue/message-options.ts'
export type {
  Queue,
  QueueOptions,
  QueueStats,
  SendOptions,
} from '../features/messaging/queue/queue.ts'
export { queue } from '../features/messaging/queue/queue.ts'
export type { MessageToSend } from '../features/messaging/queue/sender.ts'
export type { Group, GroupConsumeOptions, GroupStats } from '../features/messaging/topic/group.ts'
export type { Topic, TopicOptions } from '../features/messaging/topic/topic.ts'
export { topic } from '../features/messaging/topic/topic.ts'
export type { EntryOptions, EntryToSend } from '../features/messaging/topic/topic-sender.ts'
export type { GroupOptions } from '../features/messaging/topic/types.ts'
export { halfMessageTables } from '../features/messaging/transactional-message/commit-marker.ts'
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
} from '../features/messaging/transactional-message/transactional-message.ts'
export type { WebhookTarget } from '../features/messaging/webhook/credentials.ts'
export {
  type ReceivedWebhook,
  verifyWebhook,
  type WebhookRequest,
} from '../features/messaging/webhook/signature.ts'
export {
  type GivenUpWebhook,
  type Webhook,
  type WebhookOptions,
  type WebhookView,
  webhook,
} from '../features/messaging/webhook/webhook.ts'
