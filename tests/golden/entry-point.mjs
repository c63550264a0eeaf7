/** Finds an entry point among the single modules of a built checkout, whether this one or a release. */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'

/** @param name such as `drivers/redis`, or empty for `holdfast` itself. */
export function entryPoint(build, name) {
  const current = join(build, 'dist/api', `${name}.js`)
  const released = ['dist', 'dist/adapters'].map((folder) => join(build, folder, name, 'index.js'))
  return [current, ...released].find(existsSync) ?? current
}

export const importEntry = (build, name) => import(pathToFileURL(entryPoint(build, name)).href)

/** The file of the command `holdfast`. */
export const commandOf = (build) =>
  join(build, JSON.parse(readFileSync(join(build, 'package.json'), 'utf8')).bin.holdfast)

/** A line for a program that is given as text. */
export const importOfEntries = `import { importEntry } from '${import.meta.url}'`
