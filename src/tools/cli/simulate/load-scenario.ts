/**
 * Loads a scenario by name or path.
 */

import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { SimulateOptions } from '../../../testing/simulator/world.ts'
import type { Scenario } from '../../../testing/world.ts'

export interface NamedScenario {
  /** What is under test and what the checkers verify, in a line. */
  readonly about: string
  readonly options: SimulateOptions
  readonly scenario: Scenario
}

// Holdfast's own test scenarios exist only in the repository. The package has only the shop's.
const registryPath = import.meta.url.endsWith('.ts')
  ? '../../../../tests/scenarios/registry.ts'
  : '../../../testing/scenarios/registry.js'
const registry = new URL(registryPath, import.meta.url)
const shop = {
  about: 'the example shop: every order ends as its customer expects, exactly once',
  module: new URL('../../../examples/shop/scenario.js', import.meta.url),
}

async function loadBuiltIn(): Promise<Readonly<Record<string, NamedScenario>>> {
  if (!existsSync(fileURLToPath(registry))) return {}
  const { scenarios } = (await import(registry.href)) as {
    readonly scenarios: Readonly<Record<string, NamedScenario>>
  }
  return scenarios
}

/** Returns the sorted names and descriptions of the available built-in scenarios. */
export async function listBuiltIn(): Promise<readonly (readonly [string, string])[]> {
  const entries = Object.entries(await loadBuiltIn()).map(
    ([name, { about }]) => [name, about] as const,
  )
  if (existsSync(fileURLToPath(shop.module))) entries.push(['shop', shop.about])
  return entries.sort(([a], [b]) => (a < b ? -1 : 1))
}

/** Returns the path of a scenario's module, or `undefined` for a built-in scenario. */
export async function scenarioFile(target: string): Promise<string | undefined> {
  const isBuiltIn = (await listBuiltIn()).some(([name]) => name === target)
  return isBuiltIn ? undefined : resolve(target)
}

/** @throws {InvalidArgumentError} there is no such scenario, or the module exports none. */
export async function loadScenario(target: string): Promise<NamedScenario> {
  const scenarios = await loadBuiltIn()
  const scenario = Object.hasOwn(scenarios, target) ? scenarios[target] : undefined
  if (scenario !== undefined) return scenario
  if (target === 'shop' && existsSync(fileURLToPath(shop.module))) {
    return toScenario(target, shop.about, await import(shop.module.href))
  }
  const path = resolve(target)
  if (!existsSync(path)) {
    const names = (await listBuiltIn()).map(([name]) => name)
    const orName = names.length > 0 ? `, nor one of: ${names.join(', ')}` : ''
    throw new InvalidArgumentError(
      `there is no file "${target}"${orName}; a scenario is a module that exports a function named \`scenario\``,
    )
  }
  return toScenario(target, target, await import(pathToFileURL(path).href))
}

function toScenario(target: string, about: string, module: unknown): NamedScenario {
  const { scenario, options } = module as {
    readonly scenario?: unknown
    readonly options?: SimulateOptions
  }
  if (typeof scenario !== 'function') {
    throw new InvalidArgumentError(`${target} exports no function named \`scenario\``)
  }
  return { about, options: { faults: 'all', ...options }, scenario: scenario as Scenario }
}
