export {
  type PaxosClient,
  type PaxosClientOptions,
  type PaxosHost,
  type PaxosHostOptions,
  type PaxosMachine,
  type PaxosStorage,
  type PaxosStorageOptions,
  paxosClient,
  paxosHost,
  paxosStorage,
  type StopReason,
} from '../../../../protocol-hosts/paxos/index.ts'
