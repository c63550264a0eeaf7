/**
 * A replicated database as the source of a backup. Each call goes to the backup engine of the current primary. A
 * follower belongs to one server, and ends when the primary moves.
 */
import { outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import type {
  BackupContext,
  BackupEngine,
  BackupSource,
  LogFollower,
} from '../../../core/ports/data/backup-engine.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { requireSource } from '../backup/options.ts'
import type { PrimaryMonitor } from './primary-monitor.ts'
import type { ServerGroup } from './server.ts'

const retryMs = 200

export async function replicatedBackup<Tx>(
  group: ServerGroup<Tx>,
  monitor: PrimaryMonitor<Tx>,
  context: BackupContext,
): Promise<BackupEngine> {
  const { clock, timers } = context.runtime
  const engines = new Map<string, BackupEngine>()
  for (const server of group.names) {
    const source = group.server(server).database as unknown as BackupSource
    requireSource(`server "${server}" of the replication "${group.name}"`, source)
    const requireElected = () => monitor.requireElected(server)
    engines.set(server, await source.backupEngine({ ...context, requireElected }))
  }
  const engineOf = (server: string) => engines.get(server) as BackupEngine
  /** For the calls that need no server. */
  const offline = engineOf(group.names[0] ?? '')
  const deadlineMs = (): number => clock.monotonicMs() + 3 * group.ttlMs
  const findPrimary = async (endMs = deadlineMs()): Promise<string> =>
    (await monitor.waitForRoute(endMs, undefined)).primary

  /** Does not wait for a server that has been replaced, because it may be frozen. */
  function whilePrimary<Result>(server: string, work: () => Promise<Result>): Promise<Result> {
    const movedError = () =>
      new UnavailableError(`the primary of "${group.name}" has moved from "${server}"`, {
        details: { hasMoved: true },
      })
    if (monitor.route?.primary !== server) return Promise.reject(movedError())
    return new Promise((resolve, reject) => {
      const unsubscribe = monitor.changes.add(() => reject(movedError()))
      work().finally(unsubscribe).then(resolve, reject)
    })
  }

  /** Repeats the work through a failover, so it must be idempotent. */
  async function onPrimary<Result>(
    work: (engine: BackupEngine, server: string) => Promise<Result>,
  ): Promise<Result> {
    for (const endMs = deadlineMs(); ; await sleep(timers, retryMs)) {
      const server = await findPrimary(endMs)
      try {
        return await whilePrimary(server, () => work(engineOf(server), server))
      } catch (error) {
        if (outcomeOf(error) === 'invalid' || clock.monotonicMs() + retryMs >= endMs) throw error
      }
    }
  }

  /** A switchover fences the server before the route moves, so a failure is held back until the group has a primary. */
  const untilMoved = <Result>(server: string, work: () => Promise<Result>): Promise<Result> =>
    whilePrimary(server, () =>
      work().catch(async (error: unknown) => {
        await requirePrimary().catch(() => {}) // The first failure is the one to report.
        throw error
      }),
    )
  const requirePrimary = () => onPrimary(async (engine) => engine.requirePrimary?.())

  const bind = (follower: LogFollower, server: string): LogFollower => ({
    ...follower,
    read: () => untilMoved(server, follower.read),
    confirm: (position) => untilMoved(server, () => follower.confirm(position)),
  })

  return {
    name: offline.name,
    identityAt: offline.identityAt,
    drill: offline.drill,
    check: () => onPrimary((engine) => engine.check()),
    identify: () => onPrimary((engine) => engine.identify()),
    requirePrimary,
    async addresses() {
      const lists = [...engines.values()].map(async (engine) => (await engine.addresses?.()) ?? [])
      return (await Promise.all(lists)).flat()
    },
    relationTo: (generation, position) =>
      onPrimary(async (engine) => (await engine.relationTo?.(generation, position)) ?? 'feeds'),
    begin: (generation) =>
      onPrimary(async (engine, server) => bind(await engine.begin(generation), server)),
    resume: (generation, position) =>
      onPrimary(async (engine, server) => {
        const follower = await engine.resume(generation, position)
        return follower && bind(follower, server)
      }),
    release: (generation) => onPrimary((engine) => engine.release(generation)),
    restore: async (recovery, path) =>
      (path === undefined ? engineOf(await findPrimary()) : offline).restore(recovery, path),
    compare: async (archived, signal) => engineOf(await findPrimary()).compare(archived, signal),
  }
}
