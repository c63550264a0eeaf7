/**
 * Hosts the public `twoPhaseCommit` or `threePhaseCommit` in the Lab, with its decision runner and its recovery scan.
 * Every call of the log or of a database is a message.
 */
import { UnavailableError } from '../../../../core/errors/errors.ts'
import { type Observer, silentObserver } from '../../../../core/observability/observer.ts'
import type { BranchDatabase } from '../../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { RecordStore } from '../../../../core/ports/record-store.ts'
import type { Atomic } from '../../../../features/transactions/two-phase-commit/two-phase-commit.ts'
import { createPartRegistry } from '../../../../node/parts.ts'
import type { Member, MemberContext } from '../../world/experiment.ts'
import type { Call, CommitView, Message, Stage } from './servers.ts'
import { VirtualProcess } from './virtual-process.ts'

export type DefineCommit = (
  node: HoldfastNode,
  name: string,
  options: { readonly version: number; readonly ttlMs: number },
) => Atomic<number, Record<never, never>>

export class CoordinatorMember extends VirtualProcess implements Member<CommitView, Message> {
  readonly #transfer: Pick<Atomic<number, unknown>, 'begin'>
  readonly #running = new Set<string>()

  constructor(context: MemberContext<unknown>, define: DefineCommit) {
    super(context)
    const parts = createPartRegistry(this.runtime.timers, () => {})
    const records = remoteRecords(this)
    // `holdfast()` needs Node. These are all the members of a node that the coordinator uses.
    const node = {
      namespace: 'lab',
      // A process of the Lab is killed, but never stopped.
      signal: new AbortController().signal,
      runtime: this.runtime,
      observer: this.#observer(),
      part: parts.part,
      port: async () => records,
      emit() {},
    } as unknown as HoldfastNode
    this.#transfer = define(node, 'transfer', { version: 1, ttlMs: 500 })
      .step('debit', {
        database: remoteDatabase(this, 'a'),
        run: (amount, { tx }) => tx.add(-amount),
      })
      .step('credit', {
        database: remoteDatabase(this, 'b'),
        run: (amount, { tx }) => tx.add(amount),
      })
    this.runtime.tasks.spawn('start', parts.start)
  }

  request(nowMs: number, _verb: string, id: string): void {
    this.nowMs = nowMs
    this.#transfer.begin(10, { id }).catch(() => {
      this.outbox.note({
        kind: 'unknown',
        tone: 'warn',
        text: [
          `The log does not answer: the outcome of ${id} is unknown`,
          `日志没有应答：${id} 的结果未知`,
        ],
      })
    })
  }

  view(): CommitView {
    return {
      role: 'coordinator',
      stages: Object.fromEntries([...this.#running].map((id) => [id, 'open'])),
    }
  }

  /** The spans of the coordinator tell which transfers it owns. */
  #observer(): Observer {
    return {
      ...silentObserver,
      span: (name, options, work) => {
        const result = silentObserver.span(name, options, work)
        if (name !== 'run transfer') return result
        const id = String(options.attributes?.id)
        this.#running.add(id)
        return result.finally(() => this.#running.delete(id))
      },
    }
  }
}

function remoteRecords(process: VirtualProcess): Omit<RecordStore, 'add'> {
  return {
    capabilities: {
      valueMaxBytes: 65_536,
      due: true,
      dueStepMs: 1,
      sharesUserTransaction: false,
      forgets: 'never',
      notes: '',
    },
    get: (_, key) => process.call('l', { kind: 'get', key }),
    put: (write) => process.call('l', { kind: 'put', write }),
    take: (_, options) => process.call('l', { kind: 'take', options }),
    list: (_, page) => process.call('l', { kind: 'list', page }),
    // The port allows every change notification to be lost.
    watch: () => () => {},
  }
}

function remoteDatabase(
  process: VirtualProcess,
  to: string,
): BranchDatabase<{ add(amount: number): void }> {
  async function expectStage(expected: Stage, call: Call): Promise<void> {
    const stage = await process.call(to, call)
    if (stage !== expected) throw new UnavailableError(`the branch at ${to} is ${stage}`)
  }
  return {
    branches: () => ({
      prepares: true,
      check: async () => {},
      forget: async () => {},
      note: (key, value) => process.call(to, { kind: 'note', key, value }),
      prepared: () => process.call(to, { kind: 'prepared' }),
      finish: (branch, outcome) => process.call(to, { kind: 'finish', branch, outcome }),
      async begin(branch) {
        await expectStage('open', { kind: 'begin', branch })
        let amount = 0
        return {
          tx: {
            add(change) {
              amount += change
            },
          },
          prepare: () => expectStage('prepared', { kind: 'prepare', branch, amount }),
          finish: (outcome) => expectStage(outcome, { kind: 'finish', branch, outcome }),
          // An open branch of the model holds no lock.
          abandon() {},
        }
      },
    }),
  }
}
