export { type EtcdClient, etcdClient } from '../../drivers/etcd/client.ts'
export { type EtcdDriverOptions, etcd } from '../../drivers/etcd/driver.ts'
export { fenceCondition } from '../../drivers/etcd/fence.ts'
export {
  type Condition,
  type KeyRange,
  type KeyValue,
  keysBelow,
  type Operation,
  type OperationAnswer,
  type Transaction,
  type TransactionAnswer,
} from '../../drivers/etcd/protocol/transaction.ts'
export type { EtcdChanges, WatchStart } from '../../drivers/etcd/protocol/watch.ts'
export type { ExistingLock } from '../../drivers/shared/coordination/existing-options.ts'
export type { Credentials, Tls } from '../../drivers/shared/credentials.ts'
