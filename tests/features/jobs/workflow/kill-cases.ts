/** Workflows on every engine while their workers are killed. CI runs a few kills, and the long tests many. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import * as servers from 'holdfast/testing/engines'
import { describe, expect, onTestFinished, test } from 'vitest'
import { getKeyStore } from '../../../../src/features/jobs/workflow/exclusive/key-store.ts'
import { connect, engines } from './engines.mjs'
import { defineOrders, defineTurns, isRefused } from './orders.mjs'

const engineSuite = servers.engineSuiteWith(describe, { controlled: true })

export function survivesKills(engine: string, kills: number): void {
  const { needs, start } = engines[engine]
  const runs = 40 * kills
  engineSuite(needs, `workflows on ${engine}:`, () => {
    test(`${runs} end correctly through ${kills} kills, no finished step runs again, and a key has one holder`, {
      timeout: 600_000,
    }, async () => {
      const folder = mkdtempSync(join(tmpdir(), 'holdfast-workflows-'))
      const notesPath = join(folder, 'notes')
      const server = await start(servers, folder)
      const { node, close } = await connect(engine, server.url)
      const workers = []
      onTestFinished(async () => {
        for (const worker of workers) worker.kill('SIGKILL')
        await close()
        await server.stop()
        rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
      })
      const orders = defineOrders(node, 0, () => {})
      const turns = defineTurns(node, 0, () => {})
      const turnNumbers = []
      const queues = []
      await node.start()
      async function startWorker(place) {
        workers[place] = fork(
          new URL('./worker.live-child.mjs', import.meta.url),
          [engine, server.url, notesPath],
          { execArgv: [] },
        )
        await once(workers[place], 'message')
      }
      await startWorker(0)

      const numbers = Array.from({ length: runs }, (_, number) => number)
      const signal = (wave) =>
        Promise.all(wave.map((number) => orders.signal(`o${number}`, 'go', number)))
      for (let kill = 0; kill < kills; kill++) {
        const victim = workers[kill % 2]
        const exited = once(victim, 'exit')
        victim.send(5 + ((kill * 7) % 23))
        const wave = numbers.slice((kill * runs) / kills, ((kill + 1) * runs) / kills)
        await orders.beginAll(wave.map((number) => ({ id: `o${number}`, input: number })))
        const newTurns = kill === 0 ? [] : wave.slice(3, 10)
        turnNumbers.push(...newTurns)
        await Promise.all(newTurns.map((number) => turns.begin(number, { id: `${number}` })))
        await signal(wave.filter((number) => number % 2 === 0))
        // The first victim is alone, so it dies inside a step. Later, the other worker may take the whole wave.
        if (kill === 0) await exited.then(() => startWorker(1))
        else await Promise.race([exited, setTimeout(400)])
        victim.kill('SIGKILL')
        expect((await exited)[1]).toBe('SIGKILL')
        await Promise.all([
          startWorker(kill % 2),
          signal(wave.filter((number) => number % 2 === 1)),
        ])
        if (kill === 0) continue
        const { waiters } = await getKeyStore(node).readQueue('till')
        queues.push([...waiters.values()].map(({ id }) => id))
      }

      const ends = await Promise.all(numbers.map((number) => orders.wait(`o${number}`)))
      expect(ends.map((end) => end.result ?? end.error?.message)).toEqual(
        numbers.map((number) => (isRefused(number) ? 'sold out' : Array(5).fill(number))),
      )
      await Promise.all(turnNumbers.map((number) => turns.wait(`${number}`)))
      const seen = Object.fromEntries(
        ['ran', 'got', 'undone', 'entered', 'left'].map((what) => [what, new Set()]),
      )
      let insideMax = 0
      const again = []
      let repeats = 0
      for (const line of readFileSync(notesPath, 'utf8').trim().split('\n')) {
        const [what, step] = line.split(' ')
        if (what === 'ran' && seen.got.has(step)) again.push(step)
        if (what === 'ran' && seen.ran.has(step)) repeats += 1
        seen[what].add(step)
        insideMax = Math.max(insideMax, seen.entered.size - seen.left.size)
      }
      expect([insideMax, seen.left.size]).toEqual([1, turnNumbers.length])
      for (const queue of queues)
        expect([...seen.entered].filter((id) => queue.includes(id))).toEqual(queue)
      const countKeys = async () => {
        const { statuses } = await (await node.port('jobs')).counts('holdfast:exclusive')
        return Object.values(statuses).filter(Boolean)
      }
      await expect.poll(countKeys, { timeout: 60_000 }).toEqual([])
      expect(again).toEqual([])
      expect(seen.ran.size).toBe(3 * runs)
      expect([...seen.undone].sort()).toEqual(
        numbers
          .filter(isRefused)
          .flatMap((number) => [`${number}/charge`, `${number}/reserve`])
          .sort(),
      )
      expect(repeats).toBeGreaterThan(0)
    })
  })
}
