/**
 * A database that follows its primary, as a part of the node.
 */

import { requireFunction, requireOneOf, requireOptions } from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { BackupSource } from '../../../core/ports/data/backup-engine.ts'
import type { HoldfastNode, Observed, Part, Running } from '../../../core/ports/node.ts'
import {
  type Database,
  type DatabaseTransactionOptions,
  isolations,
} from '../../../core/ports/transaction.ts'
import { observedPart } from '../../../core/primitives/registration/observed-part.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { createDrainingCalls } from '../../../core/sql/sql-server/in-flight.ts'
import { backgroundLock } from '../../coordination/lock/lock.ts'
import { switchOver } from './election.ts'
import { PrimaryMonitor } from './primary-monitor.ts'
import type { ServerGroup } from './server.ts'

/** `primary` is empty until one is known. `session()` leads to the primary, but nothing on it is confirmed. */
export interface Replication<Tx>
  extends Running,
    Database<Tx>,
    BackupSource,
    Observed<{ readonly primary: string }> {
  /**
   * Switchover: makes this server the primary without losing a commit, even with `confirmedBy: 0`. The former primary
   * stays read-only until it is rewound, by you or by the option `rejoin`. Logical replication slots do not move.
   * @throws {UnavailableError} the server is unavailable, lags or does not stream.
   * @throws {OutcomeUnknownError} the switchover was interrupted.
   */
  switchTo(server: string): Promise<void>
}

const retryMs = 20

const transactionNames = optionNames<DatabaseTransactionOptions>(
  { isolation: true, readOnly: true, signal: true },
  { isolationLevel: 'isolation' },
)

export function createReplicatedDatabase<Tx>(
  node: HoldfastNode,
  group: ServerGroup<Tx>,
): Replication<Tx> & Part {
  const { runtime, observer } = node
  const { name, ttlMs } = group
  const lease = backgroundLock(node, `replication:${name}`, ttlMs)
  const monitor = new PrimaryMonitor(node, group, lease)
  const subject = `the replication "${name}"`
  const callSubject = `transaction() of ${subject}`
  const calls = createDrainingCalls(node, subject, async () => {
    unpublish()
    await Promise.all([monitor.close(), observed.stop()])
  })
  const observed = observePrimary(node, name, monitor)
  const isStreaming = (server: string): boolean =>
    monitor.statuses.some(
      (status) => status.name === monitor.route?.primary && status.streamsTo.includes(server),
    )
  const unpublish = observer.snapshot(`replication/${name}`, () => ({
    primary: monitor.route?.primary,
    isUsable: monitor.isUsable,
    servers: monitor.statuses.map((status) => ({
      ...status,
      position: String(status.position),
      isStreaming: isStreaming(status.name),
    })),
  }))
  /** Long enough for a failover. */
  const deadlineMs = (): number => runtime.clock.monotonicMs() + 3 * ttlMs

  return {
    dialect: 'postgres',
    start: observed.start,
    current: observed.current,
    watch: observed.watch,
    async transaction(work, options = {}) {
      requireFunction('work', work)
      requireOptions('options', options)
      checkOptionNames(node, callSubject, options, transactionNames)
      if (options.isolation !== undefined) requireOneOf('isolation', options.isolation, isolations)
      return calls.run(options.signal, async (signal) => {
        for (const endMs = deadlineMs(); ;) {
          const route = await monitor.waitForRoute(endMs, signal)
          const done = await route.transaction(work, { ...options, signal })
          if (done !== undefined) return done.result
          monitor.suspect()
          await sleep(runtime.timers, retryMs, { signal })
        }
      })
    },
    session: () =>
      calls.run(undefined, async (signal) => {
        const { primary } = await monitor.waitForRoute(deadlineMs(), signal)
        return group.server(primary).database.session()
      }),
    backupEngine: async (context) =>
      (await import('./backup-source.ts')).replicatedBackup(group, monitor, context),
    async switchTo(server) {
      requireOneOf(`server of "${name}"`, server, group.names)
      return calls.run(undefined, async (signal) => {
        const follows = (): boolean =>
          isStreaming(server) &&
          monitor.statuses.some(
            (status) => status.name === server && status.following === 'confirming',
          )
        // A standby may still be joining. If it never does, the switch says so.
        await monitor.open()
        await monitor
          .waitForRoute(deadlineMs(), signal, ({ primary }) => primary === server || follows())
          .catch(() => {})
        await switchOver(runtime, group, (await monitor.poll()).statuses, server)
        monitor.suspect()
        // The switch has happened, whether or not this process observes it.
        await monitor
          .waitForRoute(deadlineMs(), signal, ({ primary }) => primary === server)
          .catch(() => {})
      })
    },
    ...calls.running,
  }
}

function observePrimary<Tx>(node: HoldfastNode, name: string, monitor: PrimaryMonitor<Tx>) {
  const state = () => ({ primary: monitor.route?.primary ?? '' })
  const observed = observedPart(node, {
    subject: `replication "${name}"`,
    unknown: state(),
    async open() {
      await monitor.open()
      return {
        state,
        subscribe: monitor.changes.add,
        async ready(signal?: AbortSignal) {
          await monitor.waitForRoute(Number.POSITIVE_INFINITY, signal, () => true)
        },
        close: () => monitor.close(),
      }
    },
  })
  // A transaction also opens the monitor, so the primary can be known before this part is opened.
  return { ...observed, current: () => (monitor.route ? state() : observed.current()) }
}
