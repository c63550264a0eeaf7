/**
 * Loads a scenario by name or path.
 */

import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { renamedScenarios } from '../../compat/features/command-line.ts'
import { errorMessage } from '../../errors/describe-error.ts'
import { InvalidArgumentError } from '../../errors.ts'
import type { NamedScenario } from '../../testing/scenarios/registry.ts'
import type { SimulateOptions } from '../../testing/simulator/world.ts'
import type { Scenario } from '../../testing/world.ts'

// Holdfast's own test scenarios exist only in the repository. The package has only the shop's.
const ending = import.meta.url.endsWith('.ts') ? 'ts' : 'js'
const registry = new URL(`../../testing/scenarios/registry.${ending}`, import.meta.url)
const shop = {
  about: 'the example shop: every order ends as its customer expects, exactly once',
  module: new URL('../../examples/shop/scenario.js', import.meta.url),
}

async function builtIn(): Promise<Readonly<Record<string, NamedScenario>>> {
  if (!existsSync(fileURLToPath(registry))) return {}
  const { scenarios } = (await import(registry.href)) as {
    readonly scenarios: Readonly<Record<string, NamedScenario>>
  }
  return scenarios
}

/** Returns the sorted names and descriptions of the available built-in scenarios. */
export async function knownScenarios(): Promise<readonly (readonly [string, string])[]> {
  const all = Object.entries(await builtIn()).map(([name, { about }]) => [name, about] as const)
  if (existsSync(fileURLToPath(shop.module))) all.push(['shop', shop.about])
  return all.sort(([one], [other]) => (one < other ? -1 : 1))
}

const currentName = (target: string): string => renamedScenarios.get(target) ?? target

/** Returns the path of a scenario's module, or `undefined` for a built-in scenario. */
export async function scenarioFile(target: string): Promise<string | undefined> {
  const known = (await knownScenarios()).some(([name]) => name === currentName(target))
  return known ? undefined : resolve(target)
}

/** @throws {InvalidArgumentError} there is no such scenario, or the module exports none. */
export async function loadScenario(target: string): Promise<NamedScenario> {
  const scenarios = await builtIn()
  const name = currentName(target)
  const known = Object.hasOwn(scenarios, name) ? scenarios[name] : undefined
  if (known !== undefined) return known
  if (target === 'shop' && existsSync(fileURLToPath(shop.module))) {
    return scenarioIn(target, shop.about, await import(shop.module.href))
  }
  const path = resolve(target)
  if (!existsSync(path)) {
    const names = (await knownScenarios()).map(([name]) => name)
    const orName = names.length > 0 ? `, nor one of: ${names.join(', ')}` : ''
    throw new InvalidArgumentError(
      `there is no file "${target}"${orName}; a scenario is a module that exports a function named \`scenario\``,
    )
  }
  return scenarioIn(target, target, await imported(target, path))
}

async function imported(target: string, path: string): Promise<unknown> {
  try {
    return await import(pathToFileURL(path).href)
  } catch (cause) {
    if (Object(cause).code !== 'ERR_UNKNOWN_FILE_EXTENSION') throw cause
    throw new InvalidArgumentError(
      `Node ${process.versions.node} cannot load ${target} (${errorMessage(cause)}); for TypeScript, use Node 22.18 or newer, or compile it to JavaScript first`,
      { cause },
    )
  }
}

function scenarioIn(target: string, about: string, module: unknown): NamedScenario {
  const { scenario, options } = module as {
    readonly scenario?: unknown
    readonly options?: SimulateOptions
  }
  if (typeof scenario !== 'function') {
    throw new InvalidArgumentError(`${target} exports no function named \`scenario\``)
  }
  return { about, options: { faults: 'all', ...options }, scenario: scenario as Scenario }
}
