/**
 * `LeaseStore` on MySQL and MariaDB. The wait queue is a table, which waiters poll. No row lock or connection is held between calls.
 */

import type {
  LeaseAnswer,
  LeaseCapabilities,
  LeaseRequest,
  LeaseStore,
} from '../../../core/ports/lease-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import {
  requireAttempt,
  requireLeaseName,
  requireNext,
  requireRequest,
  requireTtl,
} from '../../shared/lease-arguments.ts'
import { toLeaseResult, toRenewedLease } from '../../shared/lease-replies.ts'
import { scopeOf } from '../../shared/names.ts'
import { leaseSweeps } from '../../shared/polling/sweeps.ts'
import type { MysqlConnection } from '../client.ts'
import { createExchange, type LeaseStep, type StepReply } from './exchange.ts'
import {
  listMax,
  listStatement,
  readerCapacity,
  readStatement,
  turnMs,
  waitersStatement,
} from './statements.ts'
import { WaiterPolls } from './waiter-polls.ts'

const capabilities: LeaseCapabilities = {
  fencing: 'strict',
  line: 'leased',
  turnMs,
  ttlScope: 'lease',
  ttlMinMs: 10,
  ttlStepMs: 1,
  capacityMax: 100,
  shared: true,
  preventsStarvation: true,
  forgets: 'never',
  notes:
    'Waiters poll, so a handover between processes takes up to a tenth of the wait, and at most 200 ms. With an ' +
    'asynchronous replica, or `innodb_flush_log_at_trx_commit` other than 1, the last leases can be lost; then tokens ' +
    'repeat only if the clocks of the machines differ by more than it took.',
}

export interface MysqlLeasesOptions {
  readonly namespace: string
  readonly runtime: Pick<Runtime, 'clock' | 'timers'>
}

interface WaiterRow {
  readonly holder: string
  readonly ms: number
}

interface HolderRow extends WaiterRow {
  readonly token: string
  readonly held_ms: number
}

/** The database must have the tables and procedures of leases: see `schema.ts`. */
export function mysqlLeases(
  connection: MysqlConnection,
  { namespace, runtime }: MysqlLeasesOptions,
): LeaseStore & { close(): void } {
  const { clock } = runtime
  const keyOf = (name: string): string => scopeOf(namespace, name)
  const exchange = createExchange(connection)
  const polls = new WaiterPolls(connection, runtime)

  function prepareStep(request: LeaseRequest): LeaseStep {
    const { attemptId, ttlMs, holder = '', capacity = 1, shared, line } = request
    const name = keyOf(request.name)
    if (line) polls.register(name, attemptId, line)
    return {
      name,
      attempt: attemptId,
      ttlMs,
      holder: holder.toWellFormed(),
      capacity: shared ? readerCapacity : capacity,
      isFair: line && Number(line.fair || shared !== undefined),
    }
  }

  function toResult(request: LeaseRequest, sentMs: number, reply: StepReply): LeaseAnswer {
    const result = toLeaseResult(request, sentMs, reply)
    if (result.lease) {
      polls.forget(request.attemptId)
      sweep(keyOf(request.name))
      return result
    }
    if (request.line) polls.start(request.attemptId)
    return result
  }

  async function free(step: LeaseStep): Promise<StepReply> {
    const reply = await exchange(step)
    polls.notify(step.name)
    return reply
  }

  const sweep = leaseSweeps(
    runtime.timers,
    () => connection.outages(`the sweep of expired leases in ${connection.product}`),
    async (after) => {
      const [rows = []] = await connection.call('holdfast_lease_sweep', [after, listMax])
      return (rows[0] as { readonly last: string | null } | undefined)?.last
    },
  )

  return {
    capabilities,
    close: () => polls.close(),

    async acquire(request) {
      requireRequest(request, capabilities)
      const sentMs = clock.monotonicMs()
      return toResult(request, sentMs, await exchange(prepareStep(request)))
    },

    async renew(lease, ttlMs) {
      requireLeaseName(lease.name)
      requireTtl(ttlMs, capabilities)
      const { name, attemptId, token = 0n } = lease
      const sentMs = clock.monotonicMs()
      const values = [keyOf(name), attemptId, token, ttlMs]
      const [rows = []] = await connection.urgent.call('holdfast_lease_renew', values)
      const [row] = rows as readonly { readonly ms: number }[]
      return toRenewedLease(lease, sentMs, row?.ms ?? 0)
    },

    async release(lease, next) {
      requireLeaseName(lease.name)
      if (next) requireNext(lease, next, capabilities)
      const { name, attemptId, token = 0n } = lease
      const sentMs = clock.monotonicMs()
      const step = next ? prepareStep(next) : { name: keyOf(name) }
      const reply = await free({ ...step, oldAttempt: attemptId, oldToken: String(token) })
      const { held } = reply
      return next ? { held, next: toResult(next, sentMs, reply) } : { held }
    },

    async withdraw(name, attemptId) {
      requireLeaseName(name)
      requireAttempt(attemptId)
      polls.forget(attemptId)
      await free({ name: keyOf(name), oldAttempt: attemptId })
    },

    async read(name) {
      requireLeaseName(name)
      const rows = await connection.query<HolderRow>(readStatement, [keyOf(name)])
      return rows.map(({ token, holder, ms, held_ms }) => ({
        token: BigInt(token),
        holder,
        remainingMs: Math.max(0, ms),
        heldMs: Math.max(0, held_ms),
      }))
    },

    inspection: {
      async list(prefix, { after = '' } = {}) {
        const first = keyOf(prefix)
        const values = [after, first, `${first}\u{10ffff}`]
        const rows = await connection.query<{ name: string }>(listStatement, values)
        const names = rows.map(({ name }) => name.slice(keyOf('').length))
        const last = rows.at(-1)?.name
        return last === undefined || rows.length < listMax ? { names } : { names, next: last }
      },
      async evict(name) {
        requireLeaseName(name)
        return (await free({ name: keyOf(name), oldAttempt: '*' })).held
      },
      async waiters(name) {
        requireLeaseName(name)
        const rows = await connection.query<WaiterRow>(waitersStatement, [keyOf(name)])
        return rows.map(({ holder, ms }) => ({ holder, waitedMs: Math.max(0, ms) }))
      },
    },
  }
}
