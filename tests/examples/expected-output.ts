/**
 * What each example prints, on any engine. `expected-output.txt` has a section for each, in which `…` stands for any text.
 */
import { readFileSync } from 'node:fs'
import { expect } from 'vitest'

const sections = readFileSync(new URL('./expected-output.txt', import.meta.url), 'utf8')
  .split(/^## /m)
  .slice(1)
  .map(linesOf)

const printed = new Map(sections.map(([name, ...lines]) => [name, lines]))

export const examplesWithOutput: readonly string[] = [...printed.keys()]

/** Without the spaces at their ends. */
export function linesOf(text: string): string[] {
  return text.trim().split(/ *\n/)
}

/** For `toEqual`. */
export function expectedLines(name: string): readonly unknown[] {
  const lines = printed.get(name)
  if (lines === undefined) throw new Error(`expected-output.txt has no section "${name}"`)
  return lines.map((line) => {
    if (!line.includes('…')) return line
    const escaped = line.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')
    return expect.stringMatching(new RegExp(`^${escaped.replaceAll('…', '.+')}$`))
  })
}
