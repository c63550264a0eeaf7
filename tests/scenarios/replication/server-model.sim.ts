/**
 * A model of streaming replication, with the hazards of Postgres: a commit is visible and answered before any standby
 * has it, a standby that has diverged still reports its position, and a command can arrive late.
 */

import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import {
  LeaseLostError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../src/core/errors/errors.ts'
import type {
  ReplicatedServer,
  ServerStatus,
} from '../../../src/features/recovery/replication/server.ts'

export interface Entry {
  readonly term: number
  readonly primary?: string | undefined
  readonly order?: number
}

export interface ModelTransaction {
  /** Throws `duplicate` if the order is visible. */
  insert(order: number): void
}
export const duplicate: Error = new Error('duplicate key')

export class ServerModel {
  readonly name: string
  role: ServerStatus['role']
  log: Entry[] = []
  promisedTerm = 0
  upstream: { address: string; term: number; counts: boolean } | undefined
  /** What standbys have reported in the promised term. */
  readonly reported: Map<string, bigint> = new Map()

  constructor(name: string, role: ServerStatus['role']) {
    this.name = name
    this.role = role
  }

  status(): ServerStatus {
    const { name, role, promisedTerm, upstream, log } = this
    return {
      name,
      role,
      promisedTerm,
      address: name,
      system: '',
      isAsElected: true,
      logTerm: log.at(-1)?.term ?? 0,
      logPrimary: log.at(-1)?.primary,
      position: BigInt(log.length),
      following: upstream ? (upstream.counts ? 'confirming' : 'joining') : 'nobody',
      confirming: this.reported.size,
      streamsTo: [...this.reported.keys()],
      logicalSlots: [],
    }
  }

  promise(term: number, promisedMax: number = term): void {
    if (this.promisedTerm > promisedMax) throw new LeaseLostError('a newer term was promised')
    if (term > this.promisedTerm) this.reported.clear()
    this.promisedTerm = term
  }

  streamFrom(source: ServerModel): void {
    const { log, upstream } = this
    if (log.at(-1) === source.log[log.length - 1]) log.push(...source.log.slice(log.length))
    if (upstream?.counts && upstream.term === source.promisedTerm) {
      source.reported.set(this.name, BigInt(log.length))
    }
  }
}

/** The server as one process sees it. */
export function modelMember(
  { timers, random }: Runtime,
  server: ServerModel,
  isReachable: () => boolean,
): ReplicatedServer<ModelTransaction> {
  async function call<Result>(act: () => Result): Promise<Result> {
    const randomFraction = random.fraction('latency')
    await sleep(timers, 1 + randomFraction * 10)
    if (!isReachable()) throw new UnavailableError(`${server.name} is out of reach`)
    const result = act()
    if (randomFraction > 0.99) throw new OutcomeUnknownError('the answer was lost')
    return result
  }
  async function command(term: number, promisedMax: number, act: () => void): Promise<void> {
    if (random.fraction('late') < 0.08) await sleep(timers, random.fraction('late') * 1_500)
    await call(() => {
      server.promise(term, promisedMax)
      server.upstream = undefined
      act()
    })
  }
  return {
    database: {
      dialect: 'postgres',
      session: () => Promise.reject(new UnavailableError('the model has no SQL')),
      async transaction(work) {
        const { log } = server
        const orders: number[] = []
        const result = await work({
          insert(order) {
            if (log.some((entry) => entry.order === order)) throw duplicate
            orders.push(order)
          },
        })
        await call(() => log.push(...orders.map((order) => ({ term: 0, ...log.at(-1), order }))))
        return result
      },
    },
    status: () => call(() => server.status()),
    hasTerm: (term) => call(() => server.log.some((entry) => entry.term === term)),
    isIdle: () => call(() => true),
    seal: (term) => command(term, term - 1, () => {}).then(() => server.status()),
    promote: (term) =>
      command(term, term, () => {
        server.role = 'primary'
        server.log.push({ term, primary: server.name })
      }),
    follow: (term, address) =>
      command(term, term, () => {
        server.upstream = { address, term, counts: server.status().logTerm === term }
      }),
    fence: (term) =>
      command(term, term, () => {
        if (server.role === 'primary') server.role = 'fenced'
      }),
    acceptsWrites: (_, term) =>
      call(() => server.role === 'primary' && server.promisedTerm === term),
    progress: (term) =>
      call(() => {
        if (server.promisedTerm !== term) throw new LeaseLostError('the term is over')
        return { position: BigInt(server.log.length), standbys: [...server.reported.values()] }
      }),
    close() {},
  }
}
