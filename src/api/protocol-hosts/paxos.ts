export {
  type PaxosClient,
  type PaxosClientOptions,
  paxosClient,
} from '../../core/protocols/hosts/paxos/client.ts'
export { paxosHost } from '../../core/protocols/hosts/paxos/host.ts'
export {
  type PaxosStorage,
  type PaxosStorageOptions,
  paxosStorage,
} from '../../core/protocols/hosts/paxos/storage.ts'
export type {
  PaxosHost,
  PaxosHostOptions,
  PaxosMachine,
  StopReason,
} from '../../core/protocols/hosts/paxos/types.ts'
