/**
 * The stored form of the rules: one shared configuration, so that a change and its entry in the history are one write.
 */

import { LimitExceededError } from '../../core/errors/errors.ts'
import type { HoldfastNode, Part } from '../../core/ports/node.ts'
import {
  type Configuration,
  createConfiguration,
} from '../coordination/configuration/configuration.ts'
import { readConfiguration } from '../coordination/configuration/configuration-record.ts'
import type { RuleChange, RuleOverride, RuleValues } from './types.ts'

export interface StoredOverride extends RuleOverride {
  readonly target: string
  readonly name: string
}

export interface StoredRules {
  /** One for each target and name. Expired ones stay until the next change. */
  readonly overrides: readonly StoredOverride[]
  /** The newest first. */
  readonly history: readonly RuleChange[]
}

export const rulesName = 'holdfast/rules'

const initial: StoredRules = { overrides: [], history: [] }
/** With its jitter, this keeps the promise of two seconds where notifications are lost, as behind a pooler. */
const pollMs = 1_500
/** Every process reads the whole record at each poll. */
const historyMax = 50
const overridesMax = 1_000

/** It is no part of the node, so that the console cannot replace its value unchecked. The caller starts and stops it. */
export function openStoredRules(
  node: HoldfastNode,
  onWritesLost?: () => void,
): Configuration<StoredRules> & Part {
  const internals = { pollMs, isInternal: true, onWritesLost }
  return createConfiguration(node, rulesName, { initial }, internals)
}

export async function readStoredRules(node: HoldfastNode): Promise<StoredRules> {
  const record = await readConfiguration(await node.port('records'), rulesName)
  return (record?.stored.value as StoredRules | undefined) ?? initial
}

export function inEffect({ overrides }: StoredRules, nowMs: number): readonly StoredOverride[] {
  return overrides.filter(({ expiresAtMs }) => expiresAtMs === undefined || expiresAtMs > nowMs)
}

export function valuesOf(overrides: readonly StoredOverride[]): RuleValues {
  return Object.fromEntries(overrides.map(({ name, value }) => [name, value]))
}

export interface RulesEdit {
  readonly change: RuleChange
  /** Overrides in effect that the change removes or replaces. */
  readonly removed: readonly StoredOverride[]
  readonly added: readonly StoredOverride[]
}

export function withEdit(stored: StoredRules, { change, removed, added }: RulesEdit): StoredRules {
  const kept = inEffect(stored, change.atMs).filter((old) => !removed.includes(old))
  const overrides = [...kept, ...added]
  if (overrides.length > overridesMax)
    throw new LimitExceededError(`there would be over ${overridesMax} overrides; unset some first`)
  return { ...stored, overrides, history: [change, ...stored.history].slice(0, historyMax) }
}
