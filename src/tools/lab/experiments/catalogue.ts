/**
 * All experiments, in the order of the navigation.
 */
import type { Experiment } from '../world/experiment.ts'
import { cap } from './cap/cap.ts'
import { threePhase, twoPhase } from './commit/commit.ts'
import { gossip } from './gossip/gossip.ts'
import { mesi } from './mesi/mesi.ts'
import { paxos } from './paxos/paxos.ts'
import { raft } from './raft/raft.ts'
import { ring } from './ring/ring.ts'
import { swim } from './swim/swim.ts'
import { table } from './table/table.ts'

export const experiments: readonly Experiment[] = [
  raft,
  paxos,
  swim,
  gossip,
  ring,
  table,
  mesi,
  twoPhase,
  threePhase,
  cap,
]
