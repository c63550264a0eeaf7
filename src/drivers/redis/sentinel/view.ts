/**
 * What one Sentinel knows about a group, and what follows from the views of several.
 */
import type { Address } from './settings.ts'

export interface View {
  readonly primary: Address
  /** Grows with each failover. */
  readonly epoch: number
  /** This Sentinel leads a failover, and is choosing or promoting a replica. */
  readonly isPromoting: boolean
  readonly otherSentinels: readonly Address[]
}

/** The steps of a failover between the election of its leader and the moment when the leader names the new primary. */
const promotionStates = ['select_slave', 'send_slaveof_noone', 'wait_promotion']

function parseFields(reply: unknown): ReadonlyMap<string, string> {
  const words = reply as readonly string[]
  const fields = new Map<string, string>()
  for (let at = 0; at < words.length; at += 2) fields.set(String(words[at]), String(words[at + 1]))
  return fields
}

/**
 * Takes the replies to `SENTINEL MASTER`, `GET-MASTER-ADDR-BY-NAME` and `SENTINELS`. On the leader of a failover, the first
 * keeps the old address until all replicas follow the new primary.
 */
export function parseView([master, address, sentinels]: readonly unknown[]): View {
  const fields = parseFields(master)
  const [host, port] = address as readonly [string, string]
  const others = (sentinels as readonly unknown[]).map(parseFields)
  return {
    primary: { host, port: Number(port) },
    epoch: Number(fields.get('config-epoch')),
    isPromoting: promotionStates.includes(fields.get('failover-state') ?? ''),
    otherSentinels: others
      .filter((other) => !/disconnected|s_down/.test(other.get('flags') ?? ''))
      .map((other) => ({ host: String(other.get('ip')), port: Number(other.get('port')) })),
  }
}

/** As among the Sentinels themselves, the highest epoch wins. */
export function combineViews(
  views: readonly View[],
): Pick<View, 'primary' | 'isPromoting'> | undefined {
  const epoch = Math.max(...views.map((view) => view.epoch))
  const newest = views.filter((view) => view.epoch === epoch)
  const [first] = newest
  return first && { primary: first.primary, isPromoting: newest.some((view) => view.isPromoting) }
}
