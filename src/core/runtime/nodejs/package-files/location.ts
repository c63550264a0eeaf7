/**
 * Finds files of the installed package, and packages installed near it. In a bundled program `import.meta.url` is
 * undefined (esbuild, CommonJS), the bundle (esbuild, ES module) or a path on the build machine (webpack).
 */
import { existsSync } from 'node:fs'
import * as nodeModule from 'node:module'
import { isAbsolute } from 'node:path'
import { fileURLToPath } from 'node:url'
import { ConfigurationError } from '../../../errors/errors.ts'

// Only through this variable: webpack rewrites `new URL(…, import.meta.url)` and `createRequire(import.meta.url)`.
const moduleUrl: string | undefined = import.meta.url
const packageUrl =
  /^(file:.*\/)(?:src|dist)\/core\/runtime\/nodejs\/package-files\/location\.[jt]s/.exec(
    moduleUrl ?? '',
  )?.[1]

const keepExternal: string =
  'keep the package "holdfast" external (esbuild: --external:holdfast) and install it next to the bundle'

/** The path of a file below `dist`, also when the sources run. `undefined` if Holdfast was bundled. */
export function packageFile(path: string): string | undefined {
  if (packageUrl === undefined) return undefined
  const file = fileURLToPath(`${packageUrl}dist/${path}`)
  return existsSync(file) ? file : undefined
}

/** @throws {ConfigurationError} Holdfast was bundled. */
export function requirePackageFile(path: string, purpose: string): string {
  const file = packageFile(path)
  if (file !== undefined) return file
  throw new ConfigurationError(
    `${purpose} needs the file holdfast/dist/${path}, which a bundle does not contain: ${keepExternal}`,
  )
}

/** Not `typeof __filename`, which webpack turns into "string" also in an ES module. */
function commonJsFile(): string | undefined {
  try {
    return __filename
  } catch {
    return undefined
  }
}

/** The files from which packages are resolved: this module, then the bundle that may contain it. */
function searchPaths(): string[] {
  const candidates = [
    moduleUrl?.startsWith('file:') ? fileURLToPath(moduleUrl) : undefined,
    commonJsFile(),
    process.argv[1],
  ]
  return candidates.filter((path) => path !== undefined).filter(isAbsolute)
}

/** Loads a package at run time, out of the sight of bundlers. */
export function requireAtRunTime(name: string): unknown {
  const createRequire = Reflect.get(nodeModule, 'createRequire')
  const [first = process.execPath, ...others] = searchPaths()
  const origin = [first, ...others].find((path) => {
    try {
      return createRequire(path).resolve(name)
    } catch {
      return false
    }
  })
  return createRequire(origin ?? first)(name)
}
