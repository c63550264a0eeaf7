/**
 * The generator of the reference, on a small API. `scripts/checks/checks.mjs` runs it on the real one.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { programOf, readApi, undescribed } from '../../scripts/docs/reference/api.mjs'
import { prometheusName, recordedMetrics } from '../../scripts/docs/reference/metrics.mjs'
import { homesOf } from '../../scripts/docs/reference/pages.mjs'
import { fillTables } from '../../scripts/docs/reference/tables.mjs'
import { prometheus } from '../../src/core/observability/metrics/prometheus.ts'
import { textRegistry } from '../../src/core/observability/metrics/text-registry.ts'
import { filesBelow, read } from './samples.ts'

const source = `
interface Shared {
  /** The timeout. Default 1_000. */
  timeoutMs?: number
}
interface OvenOptions extends Shared {
  /** The heat. */
  degrees: number
  /**
   * Either a | b.
   * @defaultValue 'a'
   */
  mode?: 'a' | 'b'
  fan?: boolean
}
interface Client { send(): void }
interface Tray { remove(): void }
interface Oven {
  /** Bakes. */
  bake(work: (tray: Tray) => void): void
}
type LastResort<Value> = Value
interface AnyOven { bake(this: LastResort<object>, work: unknown): void }
export type FullOven = Oven & AnyOven
export declare function oven(client: Client, ...none: []): Oven
/** Defines an oven. */
export declare function oven(client: Client, options: OvenOptions): Oven
export declare function oven(client: LastResort<Client>): Oven
export function report(observer, kind: 'pie' | 'bun', free: string): void {
  observer.count(kind, { oven: 'a' })
  observer.measure('bakeMs', 1, { kind })
  observer.count(free)
}`

const folder = mkdtempSync(join(tmpdir(), 'holdfast-reference-'))
mkdirSync(join(folder, 'src'))
writeFileSync(join(folder, 'src/index.ts'), source)
const program = programOf([join(folder, 'src/index.ts')])
rmSync(folder, { recursive: true })
const modules = readApi(program, folder, [{ path: 'holdfast', file: 'src/index.ts' }])
const fill = (page: string) =>
  fillTables('docs/guides/oven.md', page, { homes: homesOf(modules), metrics: [] })

it('demands comments for functions, options and the methods that users call', () => {
  const names = undescribed(modules).map((problem) => problem.split(' ')[1])
  expect(names).toEqual(['OvenOptions.fan', 'Tray.remove', 'report'])
})

it('hides the overloads that only steer the compiler', () => {
  const [{ values, types }] = modules
  expect(values[0].signatures).toEqual(['oven(client: Client, options: OvenOptions): Oven'])
  expect(types[0].type.signatures).toEqual(['Oven'])
  expect(types[0].type.members[0].signatures).toEqual(['bake(work: (tray: Tray) => void): void'])
})

it('writes defaults and inherited options, and replaces only its own text', () => {
  const { text } = fill('<!-- options of OvenOptions: degrees mode timeoutMs -->\n\nMine.\n')
  expect(text).toContain('| `degrees` | required | The heat. |')
  expect(text).toContain("| `mode` | `'a'` | Either a \\| b. |")
  expect(text).toContain('| `timeoutMs` | 1,000 | The timeout. |')
  expect(fill(text.replace('1,000', '5')).text).toBe(text)
  expect(fill(`<!-- methods of Oven -->\n\nBetween.\n\n${text}`).text).toContain(
    `Between.\n\n${text}`,
  )
})

it.for(['options of Stove', 'options of OvenOptions: grill', 'metrics: oven_'])(
  'reports the marker "%s"',
  (marker) => {
    expect(fill(`<!-- ${marker} -->`).problems).toHaveLength(1)
  },
)

it('finds metrics by their types, and reports a name that it cannot know', () => {
  const { recorded, problems } = recordedMetrics(program, folder)
  expect(Object.fromEntries(recorded)).toMatchObject({
    pie: { type: 'counter', labels: ['oven'] },
    bun: { type: 'counter', labels: ['oven'] },
    bakeMs: { type: 'histogram', labels: ['kind'] },
  })
  expect(problems).toEqual([expect.stringContaining('the metric free')])
})

it('names metrics as a scrape does, and lists all that a scrape has', async () => {
  const registry = textRegistry()
  const observer = prometheus(registry)
  observer.count('cacheMisses')
  observer.measure('cacheLoadMs', 1)
  const names = (await registry.metrics()).match(/(?<=^# TYPE holdfast_)\w+/gm)
  expect(names).toContain(prometheusName('cacheMisses', 'counter'))
  expect(names).toContain(prometheusName('cacheLoadMs', 'histogram'))
  const page = read('docs/reference/metrics.md')
  expect(names.filter((name) => !page.includes(`\`holdfast_${name}\``))).toEqual([])
})

it('has every released export, which the API report finds in the build', () => {
  const pages = new Map(
    filesBelow('docs/reference/modules').map((path) => [path, new Set(read(path).match(/\w+/g))]),
  )
  const breaks = read('tests/api/breaks.txt').split('\n')
  const exported = [
    ...read('tests/api/names.txt').matchAll(
      /^(?:released|next) (?:holdfast\/)?(\S+) (\w+) is a /gm,
    ),
  ].map(([line, path, name]) => ({
    line,
    name,
    words: pages.get(`docs/reference/modules/${path.replaceAll('/', '-')}.md`),
  }))
  expect(exported.length).toBeGreaterThan(1_000)
  const missing = exported.filter(({ name, words }) => !words?.has(name)).map(({ line }) => line)
  expect(missing.filter((line) => !breaks.some((entry) => line.includes(` ${entry} `)))).toEqual([])
})
