/**
 * The servers that a coordinator calls. The log is the production record table of the cluster driver. A browser has no
 * Postgres, so each database is a model of `BranchStore`: one account, which a prepared branch locks.
 */

import type { BranchId, BranchOutcome } from '../../../../core/ports/database-store.ts'
import type { RecordWrite, TakeOptions } from '../../../../core/ports/record-store.ts'
import { decisionSpace } from '../../../../core/primitives/decision/conditional-write.ts'
import { decodeDocument } from '../../../../core/primitives/decision/decision-document.ts'
import { recordTable } from '../../../../drivers/cluster/state-machine/record-table.ts'
import { type CommitDecision, idOf } from '../../../../features/transactions/coordinator/state.ts'
import type { Text } from '../../world/appearance.ts'
import type { Member, MemberContext } from '../../world/experiment.ts'
import { Outbox } from '../../world/outbox.ts'

export type Call =
  | { readonly kind: 'get'; readonly key: string }
  | { readonly kind: 'put'; readonly write: RecordWrite }
  | { readonly kind: 'take'; readonly options: TakeOptions }
  | { readonly kind: 'list'; readonly page: { readonly after?: string; readonly limit: number } }
  | { readonly kind: 'begin'; readonly branch: BranchId }
  | { readonly kind: 'prepare'; readonly branch: BranchId; readonly amount: number }
  | { readonly kind: 'finish'; readonly branch: BranchId; readonly outcome: BranchOutcome }
  | { readonly kind: 'note'; readonly key: string; readonly value: string }
  | { readonly kind: 'prepared' }

export interface Message {
  readonly id: string
  readonly call: Call
  readonly answer?: { readonly value: unknown }
}

export type Stage = 'open' | 'prepared' | 'pre-committed' | BranchOutcome

export interface CommitView {
  readonly role: 'coordinator' | 'log' | 'database'
  /** By the name of the transfer. */
  readonly stages: Readonly<Record<string, Stage>>
  readonly balance?: number
}

/** All of its state is on disk. */
export interface Server {
  handle(call: Call, nowMs: number): unknown
  restart?(): void
  view(): CommitView
}

export const stageLabels: Readonly<Record<Stage, Text>> = {
  open: ['open', '进行中'],
  prepared: ['prepared', '已准备'],
  'pre-committed': ['pre-committed', '已预提交'],
  committed: ['committed', '已提交'],
  'rolled-back': ['rolled back', '已回滚'],
}

export const isLocked = (stage: Stage | undefined): boolean =>
  stage === 'prepared' || stage === 'pre-committed'

export function serverMember({ id, disk }: MemberContext<Server>): Member<CommitView, Message> {
  disk.saved ??= id === 'l' ? createLog() : createDatabase()
  const server = disk.saved
  const outbox = new Outbox<Message>()
  server.restart?.()
  let view = server.view()
  return {
    receive(nowMs, from, message) {
      const before = view.stages
      outbox.send(from, { ...message, answer: { value: server.handle(message.call, nowMs) } })
      view = server.view()
      for (const [name, stage] of Object.entries(view.stages)) {
        if (before[name] === stage) continue
        const [english, chinese] = stageLabels[stage]
        outbox.note({
          kind: stage,
          text: [
            `${name} is ${english} at ${id}, by ${from}`,
            `${name} 在 ${id} ${chinese}（由 ${from} 发起）`,
          ],
        })
      }
    },
    tick() {},
    wakeAtMs: () => Infinity,
    take: () => outbox.take(),
    view: () => view,
  }
}

function createLog(): Server {
  let version = 0n
  const table = recordTable({ nextVersion: () => ++version, wake() {} })
  return {
    handle(call, nowMs) {
      if (call.kind === 'get') return table.get(decisionSpace, call.key)
      if (call.kind === 'put') return table.put(call.write, nowMs)
      if (call.kind === 'take') return table.take(decisionSpace, call.options, nowMs)
      return call.kind === 'list' ? table.list(decisionSpace, call.page) : undefined
    },
    view() {
      const stages = table.list(decisionSpace, { limit: 1_000 }).map(({ key, value }) => {
        const decision = decodeDocument(key, value).outcome as CommitDecision | undefined
        return [idOf(key), decision?.status ?? 'open']
      })
      return { role: 'log', stages: Object.fromEntries(stages) }
    },
  }
}

/**
 * A branch goes from `open` to `prepared`, in three-phase commit on to `pre-committed`, and ends as `committed` or `rolled-back`.
 * At most one branch holds the lock, so a second one that prepares is rolled back, which is its vote against the commit.
 *
 * An open branch is rolled back by `finish` and by a restart. A `prepare` or `finish` of an unknown branch records it as rolled
 * back, so that a delayed `begin` cannot open it. An ended branch never changes, and each call on a branch returns its stage.
 */
function createDatabase(): Server {
  const branches: { readonly id: BranchId; stage: Stage; amount: number }[] = []
  const notes = new Map<string, string>()
  const lockedBranches = () => branches.filter(({ stage }) => isLocked(stage))

  /** A write-once record, as in `BranchNotes`: the first value wins. `key` is the common prefix of the branches of one transfer. */
  function note(key: string, value: string): string {
    const first = notes.get(key) ?? value
    notes.set(key, first)
    const branch = lockedBranches().find(({ id }) => id.key.startsWith(key))
    if (branch && first === 'pre-committed') branch.stage = first
    return first
  }

  return {
    handle(call) {
      if (call.kind === 'note') return note(call.key, call.value)
      // The call is `prepared`, with which recovery lists the branches that hold a lock.
      if (!('branch' in call)) return lockedBranches().map(({ id }) => id)
      let branch = branches.find(({ id }) => id.key === call.branch.key)
      if (branch === undefined) {
        branch = {
          id: call.branch,
          stage: call.kind === 'begin' ? 'open' : 'rolled-back',
          amount: 0,
        }
        branches.push(branch)
      }
      if (call.kind === 'prepare' && branch.stage === 'open') {
        branch.stage = lockedBranches().length === 0 ? 'prepared' : 'rolled-back'
        branch.amount = call.amount
      }
      if (call.kind === 'finish' && branch.stage === 'open') branch.stage = 'rolled-back'
      if (call.kind === 'finish' && isLocked(branch.stage)) branch.stage = call.outcome
      return branch.stage
    },
    restart() {
      for (const branch of branches) if (branch.stage === 'open') branch.stage = 'rolled-back'
    },
    view: () => ({
      role: 'database',
      stages: Object.fromEntries(branches.map(({ id, stage }) => [id.label, stage])),
      balance: branches.reduce(
        (sum, { stage, amount }) => sum + (stage === 'committed' ? amount : 0),
        100,
      ),
    }),
  }
}
