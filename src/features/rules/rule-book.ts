/**
 * Reads and changes the rules, for programs, the command line and the console. It validates its arguments, which may be
 * untrusted, against the targets that the running processes have reported.
 */

import { InvalidArgumentError, refuse } from '../../core/errors/errors.ts'
import { closestWord } from '../../core/errors/suggestion.ts'
import {
  requireInteger,
  requireList,
  requireObject,
  requireOptions,
  requireText,
} from '../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import type { TargetDefinition } from '../../core/resilience/overrides/targets.ts'
import { orderByKey } from '../../core/runtime/lifecycle/calls/key-order.ts'
import type { Configuration } from '../coordination/configuration/configuration.ts'
import { type OwnReport, type Report, readReports } from './reports.ts'
import { acceptValues, findSetting, requireSetting, toOverrides } from './settings.ts'
import {
  inEffect,
  type RulesEdit,
  readStoredRules,
  type StoredOverride,
  type StoredRules,
  valuesOf,
  withEdit,
} from './stored-rules.ts'
import { listTargets } from './target-list.ts'
import type {
  DynamicRules,
  RuleChange,
  RuleValues,
  SetRuleOptions,
  UnsetRuleOptions,
} from './types.ts'

const setNames = optionNames<SetRuleOptions>(
  { forMs: true, by: true },
  { ttlMs: 'forMs', durationMs: 'forMs', user: 'by' },
)
const unsetNames = optionNames<UnsetRuleOptions>({ names: true, by: true }, { user: 'by' })

const targetLengthMax = 512
const forMsMax = 365 * 86_400_000
const shownMax = 20

/** What a process that follows the rules adds. */
export interface OwnProcess extends OwnReport {
  onChanged(): void
}

/** What an operator's page adds to a change. */
export interface Conditions {
  /** The `setAtMs` of the target's overrides that the page showed, by name. A change of one that differs now is refused. */
  readonly seen?: Readonly<Record<string, number>> | undefined
  /** Each value keeps the expiry of the override that it replaces. A new one gets that of the target's newest override. */
  readonly keepsExpiry?: boolean | undefined
}

export interface RuleBook extends DynamicRules {
  set(
    target: string,
    values: RuleValues,
    options?: SetRuleOptions,
    conditions?: Conditions,
  ): Promise<RuleChange>
  unset(target: string, options?: UnsetRuleOptions, conditions?: Conditions): Promise<boolean>
}

/** Returns `undefined` if there is nothing to change, and `outdated` if its conditions do not hold. */
type Edit = (stored: StoredRules, nowMs: number) => RulesEdit | 'outdated' | undefined

export function createRuleBook(
  node: HoldfastNode,
  configuration: Configuration<StoredRules>,
  own?: OwnProcess,
): RuleBook {
  const { clock, identity } = node.runtime
  const inOrder = orderByKey()
  const nowMs = (): number => Math.floor(clock.wallMs())

  /**
   * Applies an edit by compare-and-set. It is first tried on a plain read, because an error that it threw inside
   * `update` would have the outcome `unknown`, and because an edit that changes nothing needs no write.
   */
  async function write(edit: Edit): Promise<RuleChange | undefined> {
    // The result of the last call of `edit`, which after `update` is the one that was stored.
    let edited: ReturnType<Edit>
    function apply(stored: StoredRules): StoredRules {
      edited = edit(stored, nowMs())
      return typeof edited === 'object' ? withEdit(stored, edited) : stored
    }
    function result(): RuleChange | undefined {
      if (edited !== 'outdated') return edited?.change
      throw refuse('the override was changed, removed or has expired since it was shown')
    }
    apply(await readStoredRules(node))
    if (result() === undefined) return undefined
    await configuration.update(apply)
    own?.onChanged()
    return result()
  }

  return {
    async set(target, given, options, { seen, keepsExpiry = false } = {}) {
      requireTarget(target)
      requireObject(`values of ${target}`, given)
      const values = { ...given }
      requireInteger(`number of values of ${target}`, Object.keys(values).length, 1, 100)
      requireOptions('options of set()', options)
      checkOptionNames(node, 'set() of the dynamic rules', options, setNames)
      const { forMs, by = identity.process } = options ?? {}
      if (forMs !== undefined) requireInteger('forMs', forMs, 1, forMsMax)
      requireText('by', by, 200)
      return inOrder(target, async () => {
        const reports = await readReports(node, own)
        const definitions = definitionsOf(reports, target)
        if (definitions.length === 0) throw unknownTarget(node, target, reports, [])
        const change = await write((stored, atMs) => {
          const earlier = inEffect(stored, atMs).filter((old) => old.target === target)
          const { named, replaced } = fitToAny(definitions, values, earlier)
          if (isOutdated(seen, Object.keys(named), earlier)) return 'outdated'
          const added = Object.entries(named).map(([name, value]) => {
            const expiresAtMs = keepsExpiry ? keptExpiry(name, earlier) : forMs && atMs + forMs
            return { target, name, value, by, setAtMs: atMs, ...(expiresAtMs && { expiresAtMs }) }
          })
          const expiry = lastExpiry(added)
          return {
            change: { action: 'set', target, values: named, by, atMs, ...expiry },
            removed: replaced,
            added,
          }
        })
        return change as RuleChange
      })
    },
    async unset(target, options, { seen } = {}) {
      requireTarget(target)
      requireOptions('options of unset()', options)
      checkOptionNames(node, 'unset() of the dynamic rules', options, unsetNames)
      const { names, by = identity.process } = options ?? {}
      if (names !== undefined) requireList('names', names, 100)
      for (const name of names ?? []) requireText('name of the option', name, 100)
      requireText('by', by, 200)
      return inOrder(target, async () => {
        const reports = await readReports(node, own)
        const definitions = definitionsOf(reports, target)
        const change = await write((stored, atMs) => {
          const all = inEffect(stored, atMs)
          const earlier = all.filter((old) => old.target === target)
          if (definitions.length + earlier.length === 0)
            throw unknownTarget(node, target, reports, all)
          if (isOutdated(seen, names ?? earlier.map(({ name }) => name), earlier)) return 'outdated'
          const removed =
            names?.flatMap((name) => overridesNamed(name, earlier, definitions)) ?? earlier
          if (removed.length === 0) return undefined
          const values = valuesOf(removed)
          return { change: { action: 'unset', target, values, by, atMs }, removed, added: [] }
        })
        return change !== undefined
      })
    },
    async list() {
      const reports = await readReports(node, own)
      return listTargets(reports, inEffect(await readStoredRules(node), nowMs()))
    },
    history: async () => (await readStoredRules(node)).history,
  }
}

function isOutdated(
  seen: Conditions['seen'],
  names: readonly string[],
  overrides: readonly StoredOverride[],
): boolean {
  if (seen === undefined) return false
  return names.some((name) => overrides.find((old) => old.name === name)?.setAtMs !== seen[name])
}

/** @param overrides the oldest first. */
function keptExpiry(name: string, overrides: readonly StoredOverride[]): number | undefined {
  return (overrides.find((old) => old.name === name) ?? overrides.at(-1))?.expiresAtMs
}

/** For the history, which has one expiry for a change. */
function lastExpiry(overrides: readonly StoredOverride[]): Pick<RuleChange, 'expiresAtMs'> {
  const times = overrides.map(({ expiresAtMs }) => expiresAtMs ?? Number.POSITIVE_INFINITY)
  const expiresAtMs = Math.max(...times)
  return Number.isFinite(expiresAtMs) ? { expiresAtMs } : {}
}

/** @throws {InvalidArgumentError} */
function requireTarget(target: string): void {
  requireText('target', target, targetLengthMax)
  if (/^(policy|limiter|job|workflow|upstream|instance)\//.test(target)) return
  throw new InvalidArgumentError(
    `target is ${JSON.stringify(target)}; expected policy/NAME, limiter/NAME, job/NAME, workflow/NAME, upstream/NAME or instance/SERVICE/HOST:PORT`,
  )
}

/** The different definitions of a target. There are several during a deploy, or if services define one name differently. */
function definitionsOf(reports: readonly Report[], target: string): readonly TargetDefinition[] {
  const all = reports.flatMap(({ targets }) => targets.filter((each) => each.target === target))
  return [...new Map(all.map((each) => [JSON.stringify(each.components), each])).values()]
}

interface Fit {
  /** The values under their shortest names. */
  readonly named: RuleValues
  readonly replaced: StoredOverride[]
}

/** @throws {InvalidArgumentError} no definition accepts the values beside the earlier overrides that it applies. */
function fitToAny(
  definitions: readonly TargetDefinition[],
  values: RuleValues,
  earlier: readonly StoredOverride[],
): Fit {
  const errors: unknown[] = []
  for (const definition of definitions) {
    try {
      return fitTo(definition, values, earlier)
    } catch (error) {
      // A definition that knows all the names has the more helpful error.
      if (Object.keys(values).every((name) => findSetting(definition, name))) errors.unshift(error)
      else errors.push(error)
    }
  }
  throw errors[0]
}

function fitTo(
  definition: TargetDefinition,
  values: RuleValues,
  earlier: readonly StoredOverride[],
): Fit {
  const named: RuleValues = Object.fromEntries(
    Object.entries(values).map(([name, value]) => [requireSetting(definition, name).name, value]),
  )
  const replaced = earlier.filter(({ name }) =>
    Object.hasOwn(named, findSetting(definition, name)?.name ?? name),
  )
  const { accepted } = acceptValues(definition, valuesOf(earlier))
  const kept = earlier.filter((old) => Object.hasOwn(accepted, old.name) && !replaced.includes(old))
  // This only validates the combination.
  toOverrides(definition, { ...valuesOf(kept), ...named })
  return { named, replaced }
}

/** @throws {InvalidArgumentError} neither an override nor the target has an option of this name. */
function overridesNamed(
  name: string,
  overrides: readonly StoredOverride[],
  definitions: readonly TargetDefinition[],
): StoredOverride[] {
  const aliases = definitions.flatMap((definition) => findSetting(definition, name) ?? [])
  const found = overrides.filter(
    (old) =>
      old.name === name || aliases.some((each) => [each.name, each.fullName].includes(old.name)),
  )
  if (found.length + aliases.length === 0 && definitions[0]) requireSetting(definitions[0], name)
  return found
}

function unknownTarget(
  { namespace }: HoldfastNode,
  target: string,
  reports: readonly Report[],
  overrides: readonly StoredOverride[],
): InvalidArgumentError {
  const all = [...reports.flatMap(({ targets }) => targets), ...overrides]
  const known = [...new Set(all.map((each) => each.target))].sort()
  const where = target.startsWith('instance/')
    ? `. An instance is a target in the namespaces of its callers, and this is "${namespace}"`
    : ''
  return new InvalidArgumentError(
    `no running process has the target ${JSON.stringify(target)}; ${adviceFor(target, known)}${where}`,
  )
}

function adviceFor(target: string, known: readonly string[]): string {
  if (known.length === 0) return 'expected a started node that has called dynamicRules(node)'
  const kind = target.slice(0, target.indexOf('/') + 1)
  // A similar address is another instance, and no typing error.
  const nearest = kind === 'instance/' ? undefined : closestWord(target, known)
  if (nearest !== undefined) return `did you mean ${JSON.stringify(nearest)}?`
  const prefixes = [target.slice(0, target.lastIndexOf('/') + 1), kind, '']
  const groups = prefixes.map((prefix) => known.filter((each) => each.startsWith(prefix)))
  const related = groups.find((group) => group.length > 0) ?? known
  const more = related.length > shownMax ? `, and ${related.length - shownMax} more` : ''
  return `expected one of: ${related.slice(0, shownMax).join(', ')}${more}`
}
