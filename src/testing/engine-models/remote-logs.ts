/** Logs over a connection: the calls of a log engine, and its notifications. */

import type { Runtime } from '../../core/runtime/runtime.ts'
import { subscribeToChanges } from '../../drivers/cluster/connection/change-notifications.ts'
import type { Link } from '../../drivers/cluster/connection/client-connection.ts'
import type { LinkService } from '../../drivers/cluster/connection/server-connection.ts'
import type { ClosableLogStore, LogEngine } from '../../drivers/shared/logs/log-engine.ts'
import { logStore } from '../../drivers/shared/logs/log-store.ts'

export function logService(engine: LogEngine): LinkService {
  return {
    calls: {
      'logs.declare': engine.declare,
      'logs.append': engine.append,
      'logs.read': engine.read,
      'logs.newest': engine.newest,
      'logs.at': engine.at,
      'logs.now': async (log: string, partition: number) => engine.nowMs?.(log, partition),
      'logs.attend': engine.heartbeat,
      'logs.commit': engine.commit,
      'logs.release': engine.release,
      'logs.leave': engine.leave,
      'logs.stats': engine.stats,
      'logs.sweep': engine.sweep,
      'logs.deleteGroup': engine.deleteGroup,
      ...(engine.holders && {
        'logs.hold': engine.holders.set,
        'logs.holders': engine.holders.checkpoints,
      }),
    },
    sources: {
      'logs.listen': ({ news }, log: string) =>
        engine.listen(log, { entries: () => news('entries'), members: () => news('members') }),
    },
  }
}

export function remoteLogs(
  runtime: Runtime,
  link: Link,
  traits: Pick<LogEngine, 'capabilities' | 'positionPattern'>,
): ClosableLogStore {
  const remoteCall =
    <Result>(method: string) =>
    (...values: readonly unknown[]): Promise<Result> =>
      link.call<Result>(method, ...values)
  const engine: LogEngine = {
    ...traits,
    appendsInFlight: 1, // a new connection could overtake the one before
    declare: remoteCall('logs.declare'),
    append: remoteCall('logs.append'),
    read: remoteCall('logs.read'),
    newest: remoteCall('logs.newest'),
    at: remoteCall('logs.at'),
    nowMs: remoteCall('logs.now'),
    heartbeat: remoteCall('logs.attend'),
    commit: remoteCall('logs.commit'),
    release: remoteCall('logs.release'),
    leave: remoteCall('logs.leave'),
    stats: remoteCall('logs.stats'),
    sweep: remoteCall('logs.sweep'),
    deleteGroup: remoteCall('logs.deleteGroup'),
    holders: { set: remoteCall('logs.hold'), checkpoints: remoteCall('logs.holders') },
    listen: (log, listener) =>
      subscribeToChanges(runtime, link, 'logs.listen', [log], {
        message: (changed) => (changed === 'entries' ? listener.entries() : listener.members()),
        missed() {
          listener.entries()
          listener.members()
        },
      }),
  }
  return logStore(engine, runtime)
}
