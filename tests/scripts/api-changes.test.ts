/** Which names of the public API may vanish. */
import { expect, it } from 'vitest'
import { compareApi, deliberateBreaks, newestSection } from '../../scripts/checks/api-changes.mjs'

const stored = `released event stalled
released holdfast Options is a type
released holdfast Options.delay
released holdfast Options.delayMs
deprecated holdfast old is a value
next holdfast unreleased is a value
`
const all = [...stored.matchAll(/^\S+ (.+)$/gm)].map(([, line]) => line)

function compare(gone: RegExp, { breaks = '', changelog = '', isRelease = false } = {}) {
  const lines = [...all.filter((line) => !gone.test(line)), 'holdfast added is a value']
  return compareApi({
    stored,
    present: lines.map((line) => ({ line, isDeprecated: line.includes(' old ') })),
    breaks: deliberateBreaks(`# a comment\n${breaks}\n`),
    changelog: newestSection(`# Changelog\n## Unreleased\n${changelog}\n## 0.1.0\n\`delay\``),
    isRelease,
  })
}

it('lets deprecated and unreleased names vanish, and marks new ones', () => {
  const { report, problems } = compare(/ (old|unreleased) /)
  expect(problems).toEqual([])
  expect(report).not.toMatch(/ (old|unreleased) /)
  expect(report).toContain('next holdfast added is a value\n')
})

it('reports a released name that is gone, and keeps its line', () => {
  const { report, problems } = compare(/stalled/)
  expect(problems).toEqual([expect.stringMatching(/restore it.*: event stalled$/)])
  expect(report).toContain('released event stalled\n')
})

it('accepts a listed break only if the newest section of the changelog names it', () => {
  const breaks = 'holdfast Options.delay'
  expect(compare(/delay$/, { breaks, changelog: 'Use `delayMs` for a delay.' }).problems).toEqual([
    expect.stringMatching(/CHANGELOG.md must name.*Options.delay$/),
  ])
  expect(compare(/delay$/, { breaks, changelog: '`{ delay: 5 }` is gone.' }).problems).toEqual([])
})

it('lets a break cover the members of its name, but no longer name', () => {
  const ofType = { breaks: 'holdfast Options', changelog: '`Options`' }
  expect(compare(/Options/, ofType).problems).toEqual([])
  const ofMember = { breaks: 'holdfast Options.delay', changelog: '`delay`' }
  expect(compare(/delay/, ofMember).problems).toEqual([expect.stringMatching(/Options.delayMs$/)])
})

it('reports a listed break that has not happened', () => {
  expect(compare(/^$/, { breaks: 'event stalled', changelog: '`stalled`' }).problems).toEqual([
    expect.stringContaining('has not vanished'),
  ])
})

it('makes the build the last release', () => {
  const release = { breaks: 'holdfast Options', changelog: '`Options`', isRelease: true }
  expect(compare(/Options/, release).report).toBe(`released event stalled
released holdfast added is a value
deprecated holdfast old is a value
released holdfast unreleased is a value
`)
})
