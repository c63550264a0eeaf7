/**
 * The guarantee matrix, run again into a temporary folder: no cell may be worse than in docs/engines/guarantees.md. It may be better,
 * and a busy machine may pass on a right that a quiet one keeps.
 */

import { execFile } from 'node:child_process'
import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import process from 'node:process'
import { promisify } from 'node:util'
import { type EngineName, engineSuiteWith } from 'holdfast/testing/engines'
import { afterAll, describe, expect, it } from 'vitest'
import { pagePath, resultsPath } from './page.mjs'

const isFull = process.env.HOLDFAST_TEST_ENGINES === 'all'
const root = join(import.meta.dirname, '../../../..')
const published = readFileSync(join(root, pagePath), 'utf8')
const folder = mkdtempSync(join(tmpdir(), 'holdfast-matrix-'))
afterAll(() => rmSync(folder, { recursive: true }))

async function printed(into: string, ...flags: string[]): Promise<string> {
  const program = join(import.meta.dirname, 'matrix.mjs')
  await promisify(execFile)(process.execPath, [program, '--into', join(folder, into), ...flags], {
    timeout: 230_000,
  })
  return readFileSync(join(folder, into, pagePath), 'utf8')
}

/** The verdicts by `Lock redis/pause`. */
function cellsOf(page: string): Map<string, string> {
  const cells = new Map<string, string>()
  for (const section of page.split('\n## ')) {
    const [title] = section.split('\n')
    const [head = [], , ...rows] = (section.match(/(?<=^\| ).*(?= \|$)/gm) ?? []).map((row) =>
      row.split(' | '),
    )
    if (head[1] !== 'kill') continue
    // A table lists only the engines that behave otherwise than for a lock.
    for (const [cell, verdict] of [...cells]) {
      if (cell.startsWith('Lock ')) cells.set(cell.replace('Lock', title), verdict)
    }
    for (const [engines = '', ...verdicts] of rows) {
      for (const engine of engines.split(', ')) {
        for (const [index, verdict] of verdicts.entries()) {
          if (verdict !== '–') cells.set(`${title} ${engine}/${head[index + 1]}`, verdict)
        }
      }
    }
  }
  return cells
}

it('the page is what the checker makes of the histories beside it', async () => {
  cpSync(join(root, resultsPath), join(folder, 'copy', resultsPath), { recursive: true })
  expect(await printed('copy', '--engines=')).toBe(published)
})

it.concurrent.each([
  ['planted-deadline', '**two holders**, fenced'],
  ['planted-token', '**not fenced**'],
])('LK-1, LK-3: the weaker driver %s changes its cell', async (engine, verdict) => {
  const cells = cellsOf(await printed(engine, '--engines', engine, '--faults', 'pause'))
  expect(cells.get(`Lock ${engine}/pause`)).toContain(verdict)
  expect(cellsOf(published).get('Lock sqlite/pause')).toBe('passed on, fenced')
})

const deployments: readonly (readonly [needs: EngineName[], ...names: string[]])[] = isFull
  ? [
      [[], 'sqlite', 'cluster'],
      [['redis'], 'redis', 'redis-confirmed', 'redis-cluster', 'redlock'],
      [['postgres'], 'postgres', 'postgres-synchronous', 'postgres-advisory'],
      [['postgres', 'pgbouncer'], 'postgres-pgbouncer'],
      [['mariadb'], 'mariadb'],
      [['mysql'], 'mysql'],
      [['etcd'], 'etcd'],
      [['zookeeper'], 'zookeeper'],
      [['memcached'], 'memcached'],
      [['s3'], 's3'],
    ]
  : [[['redis'], 'redis']]

for (const [needs, ...names] of deployments) {
  engineSuiteWith(describe, { controlled: true })(needs, `the rows of ${names.join(', ')}`, () => {
    it.each(names)('LK-1, LK-2, LK-6, LK-8, EL-1: %s keeps what the page says', async (engine) => {
      const faults = isFull ? [] : ['--faults', 'pause,failover']
      const page = await printed(engine, '--engines', engine, ...faults)
      const cells = cellsOf(page)
      // Four features under at least two faults, and the cost of waiting.
      expect(cells.size).toBeGreaterThanOrEqual(8)
      expect(page).toMatch(new RegExp(`\\| ${engine} \\| (polling|notification) `))
      for (const [cell, verdict] of cells) {
        for (const loss of verdict.match(/\*\*.+?\*\*|refused|no token/g) ?? []) {
          expect(cellsOf(published).get(cell), cell).toContain(loss)
        }
      }

      const file = join(folder, engine, resultsPath, engine, 'waiters.jsonl')
      const { line, waited, questions, ttlMinMs, tooShort } = JSON.parse(readFileSync(file, 'utf8'))
      expect(waited).toBe(10_001)
      // Polls come at random times; an engine that notifies gets the first questions and the slow poll.
      expect(questions.many).toBeLessThanOrEqual(
        line === 'none' || engine === 'postgres-pgbouncer'
          ? 2 * questions.one + 5
          : questions.one + 2,
      )
      expect(questions.short).toBe(0)
      expect(tooShort.code).toBe('invalid-argument')
      expect(tooShort.message).toMatch(
        new RegExp(`ttlMs .* ${ttlMinMs - 1}; expected .*${ttlMinMs}`),
      )
    })
  })
}
