/**
 * ZooKeeper client: its wire protocol over one session, with no package. Reads are asked again when an answer was lost;
 * writes never are.
 */

import { InvalidArgumentError } from '../../errors.ts'
import {
  requireBoolean,
  requireGiven,
  requireInteger,
  requireRuntime,
} from '../../ports/arguments.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { unreported } from '../shared/connection/outages.ts'
import {
  type Credentials,
  requireCredentials,
  requireServers,
  shownServer,
} from '../shared/credentials.ts'
import type { Server } from './protocol/connection.ts'
import { unless } from './protocol/refusals.ts'
import {
  type Access,
  allChangedOf,
  type Change,
  type Changed,
  changedOf,
  type Node,
  requestTypes,
  type Stat,
  statOf,
  typeOf,
  writeAll,
  writeChange,
} from './protocol/requests.ts'
import { type SessionSettings, ZookeeperSession } from './protocol/session.ts'
import type { WatchKind } from './protocol/watches.ts'

/**
 * Besides what is named, all throw `UnavailableError` (nothing happened), `OutcomeUnknownError` (it may have) or, when the
 * session is over, what `lost` has as its reason. A `watch` is called once, when the node has changed or the session ended.
 */
export interface ZookeeperClient {
  /** Aborts when the session is over, by the local clock: its ephemeral nodes are gone or will be. Make a new client. */
  readonly lost: AbortSignal
  /** 0 until a server has answered. */
  readonly sessionId: bigint
  /** The local monotonic time until which no server can expire the session. */
  validUntilMs(): number
  /** One change. @throws {NodeRefusedError} */
  change(change: Change): Promise<Changed>
  /** All or none. The `owner` of a new node is left out. @throws {NodeRefusedError} of the first that was refused. */
  changeAll(changes: readonly Change[]): Promise<readonly Changed[]>
  get(path: string, watch?: () => void): Promise<Node | undefined>
  /** The watch also tells when a node appears. */
  exists(path: string, watch?: () => void): Promise<Stat | undefined>
  /** Their names, in no order. `undefined`: there is no such node. */
  children(path: string, watch?: () => void): Promise<readonly string[] | undefined>
  /** Makes later reads see every write that completed before this call. */
  sync(path: string): Promise<void>
  /** `told` is called whenever a connection is lost. @returns stops. */
  onInterruption(told: () => void): () => void
  close(): Promise<void>
}

export interface ZookeeperOptions extends Credentials {
  /** The session timeout, 1_000 to 115_200_000. The servers may raise it. */
  readonly sessionMs: number
  /**
   * Accepts a shorter session if the server does not allow `sessionMs`. Otherwise that is an error.
   * @defaultValue false
   */
  readonly orLess?: boolean
}

/**
 * Creates a low-level ZooKeeper client with one session. It retries reads after a lost response, and never retries
 * writes.
 * @param servers A list of `host:port`.
 */
export function zookeeperClient(
  runtime: Runtime,
  servers: readonly string[],
  options: ZookeeperOptions,
): ZookeeperClient {
  requireRuntime(runtime)
  requireGiven('options of zookeeperClient()', options)
  const { sessionMs, orLess = false, ...credentials } = options
  requireBoolean('orLess', orLess)
  requireServers('zookeeper', servers)
  requireCredentials('zookeeper', credentials)
  requireInteger('sessionMs', sessionMs, 1_000, 115_200_000)
  const settings = { servers: requireHosts(servers), sessionMs, orLess, credentials }
  return sessionClient(runtime, { ...settings, outage: unreported(''), isBackground: false })
}

export function sessionClient(runtime: Runtime, settings: SessionSettings): ZookeeperClient {
  const { credentials } = settings
  const session = new ZookeeperSession(runtime, settings)
  const access: Access = credentials.user === undefined ? 'anybody' : 'creator'

  function read<Answer>(
    type: number,
    path: string,
    answerOf: (from: Parameters<typeof statOf>[0]) => Answer,
    watch?: () => void,
  ): Promise<Answer | undefined> {
    const question = {
      type,
      repeatable: true,
      write: (to: Parameters<typeof writeAll>[0]) => void to.text(path).bool(watch !== undefined),
      read: answerOf,
      answered(error: number) {
        const kind = watchKindOf(type, error)
        if (watch && kind) session.watches.add(kind, path, watch)
      },
    }
    return session.ask<Answer | undefined>(question).catch(unless('no-node', undefined))
  }

  return {
    get lost() {
      return session.lost
    },
    get sessionId() {
      return session.sessionId
    },
    validUntilMs: () => session.validUntilMs(),
    change: (change) =>
      session.ask({
        type: typeOf(change),
        write: (to) => void writeChange(to, change, access),
        read: (from) => changedOf(from, change),
      }),
    changeAll: (changes) =>
      session.ask({
        type: requestTypes.multi,
        write: (to) => void writeAll(to, changes, access),
        read: (from, zxid) => allChangedOf(from, changes, zxid),
      }),
    get: (path, watch) =>
      read(requestTypes.get, path, (from) => ({ value: from.text(), stat: statOf(from) }), watch),
    exists: (path, watch) => read(requestTypes.exists, path, statOf, watch),
    children: (path, watch) => read(requestTypes.children, path, (from) => from.texts(), watch),
    async sync(path) {
      const write = (to: Parameters<typeof writeAll>[0]): void => void to.text(path)
      await session.ask({ type: requestTypes.sync, repeatable: true, write, read() {} })
    },
    onInterruption(told) {
      session.interrupted.add(told)
      return () => void session.interrupted.delete(told)
    },
    close: () => session.close(),
  }
}

/** Where the server has left a watch: on a node that is not there only for `exists`. */
function watchKindOf(type: number, error: number): WatchKind | undefined {
  if (error !== 0) return type === requestTypes.exists && error === -101 ? 'exist' : undefined
  return type === requestTypes.children ? 'child' : 'data'
}

/** @throws {InvalidArgumentError} */
export function requireHosts(servers: readonly string[]): readonly Server[] {
  return servers.map((server) => {
    const [, host = '', port = ''] = /^\[?([^\s/@]+?)\]?:(\d{1,5})$/.exec(server) ?? []
    if (host !== '' && Number(port) > 0 && Number(port) < 65_536)
      return { host, port: Number(port) }
    const shown = shownServer(server)
    throw new InvalidArgumentError(`a server of zookeeper() is ${shown}; expected host:port`)
  })
}
