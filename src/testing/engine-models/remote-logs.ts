/** Logs over a connection: the calls of a log engine, and its notifications. */
import { subscribeToChanges } from '../../drivers/cluster/connection/change-notifications.ts'
import type { Link } from '../../drivers/cluster/connection/client-connection.ts'
import type { LinkService } from '../../drivers/cluster/connection/server-connection.ts'
import type { ClosableLogStore, LogEngine } from '../../drivers/shared/logs/log-engine.ts'
import { logStore } from '../../drivers/shared/logs/log-store.ts'
import type { Runtime } from '../../runtime/runtime.ts'

export function logService(engine: LogEngine): LinkService {
  return {
    calls: {
      'logs.declare': engine.declare,
      'logs.append': engine.append,
      'logs.read': engine.read,
      'logs.newest': engine.newest,
      'logs.at': engine.at,
      'logs.attend': engine.heartbeat,
      'logs.commit': engine.commit,
      'logs.release': engine.release,
      'logs.leave': engine.leave,
      'logs.stats': engine.stats,
      'logs.sweep': engine.sweep,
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
  facts: Pick<LogEngine, 'capabilities' | 'positionPattern'>,
): ClosableLogStore {
  const ask =
    <Answer>(method: string) =>
    (...values: readonly unknown[]): Promise<Answer> =>
      link.call<Answer>(method, ...values)
  const engine: LogEngine = {
    ...facts,
    appendsInFlight: 1, // a new connection could overtake the one before
    declare: ask('logs.declare'),
    append: ask('logs.append'),
    read: ask('logs.read'),
    newest: ask('logs.newest'),
    at: ask('logs.at'),
    heartbeat: ask('logs.attend'),
    commit: ask('logs.commit'),
    release: ask('logs.release'),
    leave: ask('logs.leave'),
    stats: ask('logs.stats'),
    sweep: ask('logs.sweep'),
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
