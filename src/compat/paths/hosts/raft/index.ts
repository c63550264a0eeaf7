export {
  PeerError,
  type PeerRefusal,
  type RaftHost,
  type RaftHostOptions,
  type RaftHostStatus,
  type ReplicatedMachine,
  raftHost,
  type StopReason,
  type WaitOptions,
} from '../../../../protocol-hosts/raft/index.ts'
