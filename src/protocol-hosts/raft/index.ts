export type { RaftHostOptions } from './options.ts'
export { raftHost } from './raft-host.ts'
export { PeerError, type PeerRefusal } from './transport/peer-error.ts'
export type {
  BootstrapPolicy,
  ChangeOptions,
  MachineRestore,
  RaftHost,
  RaftHostStatus,
  ReplicatedMachine,
  StopReason,
  WaitOptions,
} from './types.ts'
