import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'

it('SC-1: each row of the threat model names tests that exist', () => {
  const rows =
    readFileSync('docs/operations/threat-model.md', 'utf8').match(/^\|.*/gm)?.slice(2) ?? []
  expect(rows.length).toBeGreaterThan(20)
  const unproven = rows.filter((row) => {
    const tests = [...row.matchAll(/\[([^\]]+)\]\(\.\.\/\.\.\/([^)]+\.test\.ts)\)/g)]
    const isGone = ([, title = '', file = '']: string[]) =>
      !readFileSync(file, 'utf8').includes(title)
    return tests.length === 0 || tests.some(isGone)
  })
  expect(unproven).toEqual([])
})
