/**
 * The option `upgrade`, which reads values that an older definition stored.
 */
import { InvalidArgumentError } from '../errors/errors.ts'
import { shownValue } from '../options/arguments.ts'
import type { MisuseContext } from '../options/misuse.ts'
import type { Versioned } from './schema.ts'

type Upgrade = (old: unknown) => unknown

/** @throws {InvalidArgumentError} */
export function requireUpgrade(subject: string, version: number, upgrade: unknown = {}): void {
  const expected = `expected functions by versions below ${version}`
  if (typeof upgrade !== 'object' || upgrade === null) {
    throw new InvalidArgumentError(`upgrade of ${subject} is ${shownValue(upgrade)}; ${expected}`)
  }
  if (isChain(upgrade)) {
    if (upgrade.length === version - 1 && [...upgrade].every((step) => typeof step === 'function'))
      return
    throw new InvalidArgumentError(
      `upgrade of ${subject} is a list of ${upgrade.length}; version ${version} needs a list of ${version - 1} functions, each from one version to the next`,
    )
  }
  for (const [older, read] of Object.entries(upgrade)) {
    const olderVersion = Number(older)
    const isOlder = Number.isInteger(olderVersion) && olderVersion >= 1 && olderVersion < version
    if (isOlder && typeof read === 'function') continue
    throw new InvalidArgumentError(`upgrade of ${subject} has ${shownValue(older)}; ${expected}`)
  }
}

/** `upgrade` must have passed `requireUpgrade`, and `version` must be older than the present one. */
export const canUpgrade = (upgrade: object | undefined, version: number): boolean =>
  upgrade !== undefined && (isChain(upgrade) || version in upgrade)

/** For each older version that can be read, the function that gives the present form. */
export function resolveUpgrades(
  { observer }: MisuseContext,
  subject: string,
  { upgrade = {}, schema }: Versioned<unknown>,
): ReadonlyMap<number, Upgrade> {
  if (isChain(upgrade)) {
    const from = (index: number) => (old: unknown) =>
      upgrade.slice(index).reduce((value, step) => step(value), old)
    return new Map(upgrade.map((_, index) => [index + 1, from(index)]))
  }
  const direct = new Map(Object.entries(upgrade).map(([older, read]) => [Number(older), read]))
  const newest = Math.max(...direct.keys())
  // A function that was written as one step of a chain cannot be told from a direct one, except by a schema.
  let isChecked = schema !== undefined
  for (const [version, read] of direct) {
    if (version === newest) continue
    direct.set(version, (old: unknown) => {
      if (!isChecked) observer.event('upgradeUnchecked', { subject, version })
      isChecked = true
      return read(old)
    })
  }
  return direct
}

/** An array with nothing at index 0 holds functions by version. */
function isChain(upgrade: object): upgrade is readonly Upgrade[] {
  return Array.isArray(upgrade) && 0 in upgrade
}
