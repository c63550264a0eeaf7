/**
 * Keeps the view of one Sentinel up to date. It asks whenever the Sentinel announces a step of a failover, and at intervals
 * in case an announcement was missed.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  type HoldfastError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import { scheduleTimeout } from '../../../core/runtime/sleep.ts'
import { unreported } from '../../shared/connection/outages.ts'
import type { RedisConnectionOptions } from '../server/client-types.ts'
import { toRedisError } from '../server/errors.ts'
import { type Link, openLink } from '../server/link.ts'
import { type Address, formatAddress, type SentinelSettings } from './settings.ts'
import { parseView, type View } from './view.ts'

export interface Monitor {
  /** Both are absent until the first attempt has ended. */
  readonly state: { view?: View; error?: HoldfastError }
  stop(): void
}

const channels = ['+elected-leader', '+selected-slave', '+promoted-slave', '+switch-master']
const askEveryMs = 1_000
const retryMs = 500
const silentMsMax = 5_000

export function monitorSentinel(
  settings: SentinelSettings,
  address: Address,
  { timers, outages = unreported }: RedisConnectionOptions,
  onChange: () => void,
): Monitor {
  const sentinel = `the Sentinel at ${formatAddress(address)}`
  const outage = outages(`the connection to ${sentinel}`)
  const subscriptionOutage = outages(`the subscription to failovers on ${sentinel}`)
  const client = settings.sentinelClient(address)
  const monitor: { state: Monitor['state']; stop(): void } = { state: {}, stop: disconnect }
  let links: { readonly queries: Link; readonly events: Link } | undefined
  let nextTimer: Timer | undefined
  let silenceTimer: Timer | undefined

  function disconnect(): void {
    const ended = links
    links = undefined
    nextTimer?.cancel()
    silenceTimer?.cancel()
    silenceTimer = undefined
    ended?.queries.end()
    ended?.events.end()
  }

  function fail(link: Link, cause: unknown): void {
    if (link !== links?.queries && link !== links?.events) return
    disconnect()
    const error = sentinelError(sentinel, settings.name, cause)
    monitor.state = { error }
    outage.failed(error)
    nextTimer = timers.schedule(retryMs, connect, { background: true })
    onChange()
  }

  function expectAnswer(link: Link): void {
    const onSilence = () => fail(link, new Error(`no answer within ${silentMsMax} ms`))
    silenceTimer ??= scheduleTimeout(timers, silentMsMax, onSilence, { background: true })
  }

  function ask(): void {
    const link = links?.queries
    if (!link?.isReady()) return
    expectAnswer(link)
    const replies = ['master', 'get-master-addr-by-name', 'sentinels'].map((question) =>
      link.send(['sentinel', question, settings.name]),
    )
    Promise.all(replies)
      .then((answers) => accept(link, parseView(answers)))
      .catch((error: unknown) => fail(link, error))
  }

  function accept(link: Link, view: View): void {
    if (link !== links?.queries) return
    silenceTimer?.cancel()
    silenceTimer = undefined
    nextTimer?.cancel()
    nextTimer = timers.schedule(askEveryMs, ask, { background: true })
    monitor.state = { view }
    outage.recovered()
    onChange()
  }

  /** An ACL may deny the channels. The intervals remain then. */
  async function subscribe(link: Link): Promise<void> {
    try {
      await Promise.all(channels.map((channel) => link.subscribe(channel)))
      subscriptionOutage.recovered()
      ask()
    } catch (error) {
      if (link === links?.events) subscriptionOutage.failed(toRedisError(error))
    }
  }

  function connect(): void {
    const open = (onReady: (link: Link) => void): Link => {
      const link: Link = openLink(
        client,
        { timers },
        {
          onReady: () => onReady(link),
          onClose: (error) => fail(link, Object(error).cause ?? error),
          onMessage: ask,
        },
      )
      return link
    }
    links = { queries: open(ask), events: open(subscribe) }
    expectAnswer(links.queries)
  }

  connect()
  return monitor
}

function sentinelError(sentinel: string, name: string, cause: unknown): HoldfastError {
  const reason = errorMessage(cause)
  if (reason.includes('No such master')) {
    const message = `${sentinel} monitors no master "${name}"; check \`name\` of the client`
    return new ConfigurationError(message, { cause })
  }
  if (toRedisError(cause).outcome === 'invalid') {
    const remedy = "check its address, and the client's user and password for Sentinels"
    return new ConfigurationError(`${sentinel} refused: ${reason}; ${remedy}`, { cause })
  }
  return new UnavailableError(`${sentinel} could not be reached: ${reason}`, { cause })
}
