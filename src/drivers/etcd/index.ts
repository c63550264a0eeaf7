export type { ExistingLock } from '../shared/coordination/existing-options.ts'
export type { Credentials, Tls } from '../shared/credentials.ts'
export { type EtcdClient, etcdClient } from './client.ts'
export { type EtcdDriverOptions, etcd } from './driver.ts'
export { fenceCondition } from './fence.ts'
export {
  type Condition,
  type KeyRange,
  type KeyValue,
  keysBelow,
  type Operation,
  type OperationAnswer,
  type Transaction,
  type TransactionAnswer,
} from './protocol/transaction.ts'
export type { EtcdChanges, WatchStart } from './protocol/watch.ts'
