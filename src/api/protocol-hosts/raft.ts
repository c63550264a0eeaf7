export type { RaftHostOptions } from '../../core/protocols/hosts/raft/options.ts'
export { raftHost } from '../../core/protocols/hosts/raft/raft-host.ts'
export {
  PeerError,
  type PeerRefusal,
} from '../../core/protocols/hosts/raft/transport/peer-error.ts'
export type {
  BootstrapPolicy,
  ChangeOptions,
  MachineRestore,
  RaftHost,
  RaftHostStatus,
  ReplicatedMachine,
  StopReason,
  WaitOptions,
} from '../../core/protocols/hosts/raft/types.ts'
