/**
 * The format of shared links: `#raft&v=0.2.0&seed=7&do=420-write-a~560-kill-a&end=1300&at=835`. An action is a time, a verb
 * and a target. Links are untrusted, so malformed parts are dropped and numbers are bounded.
 */
import type { TimedAction } from './scene.ts'
import { tourSeed } from './tour.ts'
import { actionsMax, type Run, runMsMax } from './world.ts'

export interface Link extends Run {
  readonly page: string
  /** The Holdfast version that created the link. Another version may run differently. */
  readonly version: string | undefined
  /** Opens stopped at this moment. `undefined`: plays from the start. */
  readonly atMs: number | undefined
}

export function formatLink({ page, version, seed, actions, endMs, atMs }: Link): string {
  const encoded = actions.map((entry) => [entry.atMs, ...entry.action].join('-')).join('~')
  const fields = Object.entries({
    v: version,
    seed,
    do: encoded || undefined,
    end: endMs,
    at: atMs,
  })
  return `#${page}${fields.map(([name, value]) => (value === undefined ? '' : `&${name}=${value}`)).join('')}`
}

export function parseLink(hash: string): Link {
  const fields = new URLSearchParams(hash.slice(1))
  const number = (name: string, max: number): number | undefined => {
    const text = fields.get(name) ?? ''
    return /^\d+$/.test(text) ? Math.min(max, Number(text)) : undefined
  }
  const actions = (fields.get('do') ?? '').split('~', actionsMax).flatMap((part): TimedAction[] => {
    const [, time, verb = '', target = ''] =
      /^(\d+)-([a-z]{1,20})-([a-z.]{1,400})$/.exec(part) ?? []
    return Number(time) <= runMsMax ? [{ atMs: Number(time), action: [verb, target] }] : []
  })
  const atMs = number('at', runMsMax)
  return {
    page: [...fields.keys()][0] ?? '',
    version: /^\d[\w.-]{0,30}$/.exec(fields.get('v') ?? '')?.[0],
    seed: number('seed', 2 ** 31 - 1) ?? tourSeed,
    actions,
    endMs: Math.max(number('end', runMsMax) ?? 0, atMs ?? 0, ...actions.map((entry) => entry.atMs)),
    atMs,
  }
}
