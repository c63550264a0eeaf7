export type { ExistingLock } from '../../drivers/shared/coordination/existing-options.ts'
export type { Credentials, Tls } from '../../drivers/shared/credentials.ts'
export {
  type ZookeeperClient,
  type ZookeeperOptions,
  zookeeperClient,
} from '../../drivers/zookeeper/client.ts'
export { type ZookeeperDriverOptions, zookeeper } from '../../drivers/zookeeper/driver.ts'
export { NodeRefusedError, type Reason } from '../../drivers/zookeeper/protocol/errors.ts'
export type {
  Change,
  Changed,
  Node,
  NodeKind,
  Stat,
} from '../../drivers/zookeeper/protocol/requests.ts'
