export { type RaftInvariants, raftInvariants } from '../../core/protocols/raft/invariants.ts'
export type {
  Configuration,
  Entry,
  MemberId,
  SnapshotMark,
} from '../../core/protocols/raft/log/entry.ts'
export type { Message, MessageBody } from '../../core/protocols/raft/message.ts'
export {
  deadlineMs,
  entries,
  type RaftState,
  raft,
  snapshotMark,
  status,
  step,
  take,
} from '../../core/protocols/raft/raft.ts'
export type {
  Accepted,
  ConfigurationChange,
  FollowerStatus,
  RaftInput,
  RaftOptions,
  RaftOutputs,
  RaftStatus,
  RaftWrite,
  Refusal,
  RestoredState,
  Role,
} from '../../core/protocols/raft/types.ts'
