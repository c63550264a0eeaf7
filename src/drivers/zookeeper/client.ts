/**
 * ZooKeeper client: its wire protocol over one session, with no package. Reads are asked again when an answer was lost;
 * writes never are.
 */

import {
  requireBoolean,
  requireInteger,
  requireObject,
  requireRuntime,
} from '../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../core/options/option-names.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { unreported } from '../shared/connection/outages.ts'
import { type Credentials, requireCredentials, requireServers } from '../shared/credentials.ts'
import { requireEnsemble } from './protocol/addresses.ts'
import { belowChroot, sessionChanges } from './protocol/changes.ts'
import { fallbackOn } from './protocol/errors.ts'
import type { JuteReader, JuteWriter } from './protocol/jute.ts'
import {
  type Change,
  type Changed,
  type Node,
  readStat,
  requestTypes,
  type Stat,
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
  /**
   * Applies one change.
   * @throws {NodeRefusedError}
   */
  change(change: Change): Promise<Changed>
  /**
   * Applies all changes atomically. The `owner` of a new node is left out.
   * @throws {NodeRefusedError} For the first change that was rejected.
   */
  changeAll(changes: readonly Change[]): Promise<readonly Changed[]>
  /** Reads a node, or returns `undefined` if it does not exist. */
  get(path: string, watch?: () => void): Promise<Node | undefined>
  /** The watch also fires when the node is created. */
  exists(path: string, watch?: () => void): Promise<Stat | undefined>
  /** Their names, in no order. `undefined`: there is no such node. */
  children(path: string, watch?: () => void): Promise<readonly string[] | undefined>
  /** Makes later reads see every write that completed before this call. */
  sync(path: string): Promise<void>
  /**
   * Calls the listener whenever a connection is lost.
   * @returns A function that unsubscribes.
   */
  onInterruption(listener: () => void): () => void
  /** Ends the session and closes the connection. */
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

const names = optionNames<ZookeeperOptions>({
  sessionMs: true,
  orLess: true,
  tls: true,
  user: true,
  password: true,
})

/**
 * Creates a low-level ZooKeeper client with one session. It retries reads after a lost response, and never retries
 * writes.
 * @param servers A list of `host:port`. With a chroot, as in `zk-1:2181/apps/shop`, all paths are relative to it.
 */
export function zookeeperClient(
  runtime: Runtime,
  servers: readonly string[],
  options: ZookeeperOptions,
): ZookeeperClient {
  requireRuntime(runtime)
  requireObject('options of zookeeperClient()', options, ['sessionMs'])
  requireKnownOptions('zookeeperClient()', options, names)
  const { sessionMs, orLess = false, ...credentials } = options
  requireBoolean('orLess', orLess)
  requireServers('zookeeper', servers)
  requireCredentials('zookeeper', credentials)
  requireInteger('sessionMs', sessionMs, 1_000, 115_200_000)
  const settings = { ...requireEnsemble(servers), sessionMs, orLess, credentials }
  return sessionClient(runtime, { ...settings, outage: unreported(''), isBackground: false })
}

export function sessionClient(runtime: Runtime, settings: SessionSettings): ZookeeperClient {
  const { credentials, chroot } = settings
  const session = new ZookeeperSession(runtime, settings)

  function read<Reply>(
    type: number,
    relative: string,
    parse: (from: JuteReader) => Reply,
    watch?: () => void,
  ): Promise<Reply | undefined> {
    const path = belowChroot(chroot, relative)
    const request = {
      type,
      path,
      repeatable: true,
      write: (to: JuteWriter) => void to.text(path).bool(watch !== undefined),
      read: parse,
      onReply(error: number) {
        const kind = watchKindOf(type, error)
        if (watch && kind) session.watches.add(kind, path, watch)
      },
    }
    return session.request<Reply | undefined>(request).catch(fallbackOn('no-node', undefined))
  }

  return {
    get lost() {
      return session.lost
    },
    get sessionId() {
      return session.sessionId
    },
    validUntilMs: () => session.validUntilMs(),
    ...sessionChanges(session, chroot, credentials.user !== undefined),
    get: (path, watch) =>
      read(requestTypes.get, path, (from) => ({ value: from.text(), stat: readStat(from) }), watch),
    exists: (path, watch) => read(requestTypes.exists, path, readStat, watch),
    children: (path, watch) => read(requestTypes.children, path, (from) => from.texts(), watch),
    async sync(path) {
      const write = (to: JuteWriter): void => void to.text(belowChroot(chroot, path))
      await session.request({ type: requestTypes.sync, repeatable: true, write, read() {} })
    },
    onInterruption(listener) {
      session.interrupted.add(listener)
      return () => void session.interrupted.delete(listener)
    },
    close: () => session.close(),
  }
}

/** The kind of watch that the server has set. Only `exists` sets one on a missing node. */
function watchKindOf(type: number, error: number): WatchKind | undefined {
  const noNode = -101
  if (error !== 0) return type === requestTypes.exists && error === noNode ? 'exist' : undefined
  return type === requestTypes.children ? 'child' : 'data'
}
