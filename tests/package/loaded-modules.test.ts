/**
 * Startup cost: how many modules of the package a program loads before it has asked for anything.
 */
import { execFileSync } from 'node:child_process'
import { expect, it } from 'vitest'

const asModule = (code: string): string => `data:text/javascript,${encodeURIComponent(code)}`

/** A loader hook that writes the address of each module of ours. */
const hook = asModule(`
  import { writeSync } from 'node:fs'
  export async function load(url, context, next) {
    if (url.includes('/dist/')) writeSync(1, url + '\\n')
    return next(url, context)
  }`)
const registered = asModule(`
  import { register } from 'node:module'
  register(${JSON.stringify(hook)})`)

function loadedBy(code: string): string[] {
  const program = ['--import', registered, '--input-type=module', '-e', code]
  return execFileSync(process.execPath, program, { encoding: 'utf8' }).trim().split('\n')
}

it("import 'holdfast' loads fewer than 70 modules", () => {
  const loaded = loadedBy("import 'holdfast'")
  expect(loaded).toContainEqual(expect.stringMatching(/\/dist\/index\.js$/))
  expect(loaded.length).toBeLessThan(70)
  // What only some programs need is loaded when they first use it.
  expect(loaded.filter((url) => /sqlite|network/.test(url))).toEqual([])
})
