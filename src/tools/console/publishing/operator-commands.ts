/**
 * An operator's commands on a node: rollouts, jobs, quarantines, configuration, leases, caches, consumers and services.
 * Each uses the feature's own methods, with their checks. A feature is loaded when its command is first run.
 */

import { InvalidArgumentError, refuse } from '../../../core/errors/errors.ts'
import { requireObject, requireOneOf, requireText } from '../../../core/options/arguments.ts'
import type { Durable } from '../../../core/ports/durable.ts'
import type { HoldfastNode, Pausable } from '../../../core/ports/node.ts'
import { isPlainJson } from '../../../core/values/json/encode.ts'
import { parseValue, stringifyValue } from '../../../core/values/json/text.ts'
import type { Cache } from '../../../features/caches/cache.ts'
import { reservedPrefix } from '../../../features/caches/entries/keys.ts'
import { readHotKeys, type WithHotKeys } from '../../../features/caches/monitoring/section.ts'
import type { Configuration } from '../../../features/coordination/configuration/configuration.ts'
import type { Candidate } from '../../../features/coordination/election/candidate.ts'
import { evictLease } from '../work/locks/reader.ts'
import { fromPlainJson, toPlainJson } from '../work/values.ts'
import type { ListedHotKey, NodeInfo } from './sections.ts'

type Commands = Readonly<Record<string, (node: HoldfastNode, input: never) => Promise<unknown>>>

/** These return user data, so they also need `act` access. */
const readCommands: Commands = {
  async 'caches/hot-keys/list'(node, { name }: { readonly name: string }) {
    const hotKeys = requirePart<WithHotKeys>(node, 'cache', name)[readHotKeys]()
    return hotKeys.map(({ key, reads }): ListedHotKey => {
      const isDigest = key.startsWith(reservedPrefix)
      return { key: isDigest ? key.slice(key.lastIndexOf(':') + 1) : key, isDigest, reads }
    })
  },
  async 'configurations/read'(node, { name }: { readonly name: string }) {
    const { seenValuesOf } = await import(
      '../../../features/coordination/configuration/configuration.ts'
    )
    const part = requirePart<Configuration<unknown>>(node, 'configuration', name)
    await part.ready()
    const history = seenValuesOf(part).map((seen) => ({ ...seen, value: toEditable(seen.value) }))
    return { value: toEditable(part.current()), history }
  },
}

const pauseCommand =
  (kind: string) =>
  async (node: HoldfastNode, { name, action }: { name: string; action: string }) => {
    requireOneOf('action', action, ['pause', 'resume'])
    await requirePart<Pausable>(node, kind, name).pause(action === 'pause')
  }

const writeCommands: Commands = {
  'consumers/pause': pauseCommand('consumer'),
  'services/pause': pauseCommand('service'),
  'caches/delete-key': (node, { name, id }: { name: string; id: string }) =>
    requirePart<Cache<unknown, unknown>>(node, 'cache', name).delete(id),
  'caches/delete-tag': (node, { name, id }: { name: string; id: string }) =>
    requirePart<Cache<unknown, unknown>>(node, 'cache', name).deleteTag(id),
  async 'elections/resign'(node, { name, token }: { name: string; token: string }) {
    if (!requirePart<Candidate>(node, 'candidate', name).resign(token))
      throw refuse('that term has ended already')
  },
  async 'leases/evict'(node, { name, token }: { name: string; token: string }) {
    requireText('name of the lease', name, 1_000)
    if (!(await evictLease(node, { lease: name, token: token ?? '' })))
      throw refuse('that holder has it no longer')
  },
  async 'rollouts/operate'(node, input) {
    const { operateRollout } = await import(
      '../../../features/services/rollout/operator-actions.ts'
    )
    await operateRollout(node, input)
  },
  async 'jobs/cancel'(node, { kind, name, id }: { kind: string; name: string; id: string }) {
    requireOneOf('kind', kind, ['map-reduce', 'sql-job', 'training'])
    const jobs = requirePart<Durable<unknown, unknown>>(node, kind, name)
    if (!(await jobs.cancel(id, 'an operator asked for it'))) throw refuse('it has ended already')
  },
  async 'workloads/resume'(node, { name }: { readonly name: string }) {
    requireText('name of the workload', name, 100)
    await (await import('../../../features/workloads/workload/status.ts')).endQuarantine(node, name)
  },
  'configurations/replace': async (
    node,
    input: { name: string; expected: unknown; value: unknown },
  ) =>
    requirePart<Configuration<unknown>>(node, 'configuration', input.name).update((current) => {
      if (input.value === undefined)
        throw new InvalidArgumentError('value is absent; expected JSON')
      if (JSON.stringify(toEditable(current)) === JSON.stringify(input.expected))
        return fromPlainJson(input.value)
      throw refuse('another operator or process has changed it meanwhile; nothing was saved')
    }),
}

/** An operator who changes one member must not turn the dates of the others into text. */
const toEditable = (value: unknown): unknown =>
  isPlainJson(value) ? value : toPlainJson(parseValue(stringifyValue('the value', value) ?? 'null'))

/** @returns functions that unregister the commands and the snapshot. */
export function offerOperatorCommands(node: HoldfastNode): (() => void)[] {
  const { observer, runtime, release } = node
  return [
    observer.snapshot('node', (): NodeInfo => ({ machine: runtime.identity.machine, release })),
    ...Object.entries({ ...readCommands, ...writeCommands }).map(([command, run]) =>
      observer.command(command, { access: 'act' }, async (input) => {
        requireObject(`input of "${command}"`, input as object)
        const output = await run(node, input as never)
        const { name, action, id } = Object(input)
        if (command in writeCommands) observer.event('operatorActed', { command, name, action, id })
        return output
      }),
    ),
  ]
}

function requirePart<Feature>(node: HoldfastNode, kind: string, name: string): Feature {
  requireText(`name of the ${kind}`, name, 200)
  const part = node.findPart(kind, name)
  if (part !== undefined) return part as Feature
  throw new InvalidArgumentError(`the ${kind} is "${name}"; expected one that this process defines`)
}
