/**
 * The option `upgrade`, which reads values that an older definition stored.
 */
import { InvalidArgumentError } from '../errors/errors.ts'
import { shownValue } from '../options/arguments.ts'
import type { Versioned } from './schema.ts'

type Upgrade = (old: unknown) => unknown

/** @throws {InvalidArgumentError} */
export function requireUpgrade(
  subject: string,
  { version = 1, upgrade = {}, schema }: Versioned<unknown>,
): void {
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
  // Only a schema shows whether the first function gives the next version or the present one.
  if (schema !== undefined || Object.keys(upgrade).length <= 1) return
  throw new InvalidArgumentError(
    `upgrade of ${subject} is an object with several functions, and there is no schema; expected a list in which each leads to the next version, such as [oneToTwo, twoToThree]`,
  )
}

/** `upgrade` must have passed `requireUpgrade`, and `version` must be older than the present one. */
export const canUpgrade = (upgrade: object | undefined, version: number): boolean =>
  upgrade !== undefined && (isChain(upgrade) || version in upgrade)

/** For each older version that can be read, the function that gives the present form. */
export function resolveUpgrades({
  upgrade = {},
}: Versioned<unknown>): ReadonlyMap<number, Upgrade> {
  if (isChain(upgrade)) {
    const from = (index: number) => (old: unknown) =>
      upgrade.slice(index).reduce((value, step) => step(value), old)
    return new Map(upgrade.map((_, index) => [index + 1, from(index)]))
  }
  return new Map(Object.entries(upgrade).map(([older, read]) => [Number(older), read]))
}

/** An array with nothing at index 0 holds functions by version. */
function isChain(upgrade: object): upgrade is readonly Upgrade[] {
  return Array.isArray(upgrade) && 0 in upgrade
}
