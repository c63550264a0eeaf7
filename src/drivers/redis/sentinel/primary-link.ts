/**
 * A link to whichever server is the primary of a Sentinel group. It is not ready while a replica is being promoted. Then it
 * moves to the new primary, and commands that the old one has not answered fail.
 */
import { UnavailableError } from '../../../core/errors/errors.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import { scheduleTimeout } from '../../../core/runtime/sleep.ts'
import type { RedisClient, RedisConnectionOptions } from '../server/client-types.ts'
import {
  defaultConnectWithinMs,
  type Link,
  type LinkListener,
  type LinkOptions,
  type LinkSource,
  openLink,
} from '../server/link.ts'
import { failoverError, followGroup, type SentinelGroup } from './group.ts'

/** The connections that share the source share one set of connections to the Sentinels. */
export function sentinelLinks(client: RedisClient, options: RedisConnectionOptions): LinkSource {
  let group: SentinelGroup | undefined
  let users = 0
  return {
    openLink(linkOptions, listener) {
      group ??= followGroup(client, options)
      return openPrimaryLink(group, linkOptions, listener)
    },
    retain() {
      let isReleased = false
      users += 1
      return () => {
        if (isReleased) return
        isReleased = true
        users -= 1
        if (users > 0) return
        group?.close()
        group = undefined
      }
    },
  }
}

function openPrimaryLink(
  group: SentinelGroup,
  options: LinkOptions,
  listener: LinkListener | undefined,
): Link {
  const { timers, connectWithinMs = defaultConnectWithinMs } = options
  /** Each waiter looks at the state again. */
  const waiters = new Set<() => void>()
  let server: { readonly address: string; readonly link: Link } | undefined
  let isEnded = false

  /** Runs at each change of the group. It replaces the server's link if the primary has moved. */
  function follow(): void {
    const { primary } = group.state()
    if (primary !== undefined && primary.address !== server?.address) {
      server?.link.end()
      const link: Link = openLink(primary.client, options, {
        onReady: () => listener?.onReady(),
        onMessage: (channel, text) => listener?.onMessage(channel, text),
        onClose(error) {
          if (link === server?.link) listener?.onClose(error)
        },
      })
      server = { address: primary.address, link }
    }
    for (const check of [...waiters]) check()
  }

  const isReady = (): boolean => server?.link.isReady() === true && !group.state().isPromoting

  function notReadyError(): Error {
    const { primary, isPromoting, error } = group.state()
    if (primary && isPromoting) return failoverError(primary.address)
    if (primary) return new UnavailableError(`Redis at ${primary.address} could not be reached`)
    return error ?? new UnavailableError('no Sentinel has named the Redis primary')
  }

  /**
   * A waiter runs `check` at each change of the group, and when the server's link becomes ready. The primary may move
   * meanwhile, so the failure of a link that has been replaced is ignored.
   */
  const ready = (): Promise<void> =>
    new Promise((resolve, reject) => {
      let awaited: Link | undefined
      let timer: Timer | undefined
      function settle(error?: unknown): void {
        waiters.delete(check)
        timer?.cancel()
        if (error === undefined) resolve()
        else reject(error)
      }
      function awaitServer(link: Link): void {
        awaited = link
        link.ready().then(
          () => {
            awaited = undefined
            check()
          },
          (error: unknown) => {
            if (link === server?.link) settle(error)
          },
        )
      }
      function check(): void {
        const isRefused = server === undefined && group.state().error?.outcome === 'invalid'
        if (isEnded || isRefused) settle(notReadyError())
        else if (isReady()) settle()
        else if (server && !server.link.isReady() && server.link !== awaited)
          awaitServer(server.link)
      }
      waiters.add(check)
      check()
      // Set last, so that the server's link times out first: its error has the cause.
      if (waiters.has(check))
        timer = scheduleTimeout(timers, connectWithinMs, () => settle(notReadyError()))
    })

  const onServer = (call: (link: Link) => Promise<unknown>): Promise<unknown> =>
    server ? call(server.link) : Promise.reject(notReadyError())

  const unwatch = group.watch(follow)
  follow()
  return {
    isReady,
    isClosed: () => isEnded || server?.link.isClosed() === true,
    ready,
    send: (args) => onServer((link) => link.send(args)),
    subscribe: (channel) => onServer((link) => link.subscribe(channel)),
    unsubscribe: (channel) => onServer((link) => link.unsubscribe(channel)),
    end() {
      isEnded = true
      unwatch()
      server?.link.end()
      for (const check of [...waiters]) check()
    },
  }
}
