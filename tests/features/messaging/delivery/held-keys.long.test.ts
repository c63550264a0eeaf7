/**
 * A consumer group holds a key behind its dead letter on every engine of `brokers.mjs`.
 */
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { topic } from '../../../../src/api/messaging.ts'
import * as kit from '../../../../src/api/testing/engines.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { brokers } from './brokers.mjs'
import { connected, newAddress } from './fixture.ts'

const engineSuite = kit.engineSuiteWith(describe, { controlled: true })
const patience = { timeout: 60_000, interval: 100 }

for (const [name, broker] of Object.entries(brokers)) {
  engineSuite(broker.start ? (name as kit.EngineName) : [], `held keys on ${name}`, () => {
    let server: kit.EngineServer | undefined
    beforeAll(async () => {
      server = await broker.start?.(kit)
    })
    afterAll(() => server?.stop())

    test('DL-4, KO-1: a key continues in order after a retry, a redrive and a discard', async () => {
      const { node } = await connected(newAddress(name, server?.url))
      const changes = topic<string>(node, 'changes', { partitions: 1 })
      const group = changes.group('ledger')
      const refused = new Set(['a1', 'a3'])
      const applied: string[] = []
      group.consume((text, { id, attempt }) => {
        if (id === 'a1' && attempt === 1 && refused.has(id)) throw new Error('not yet')
        return refused.has(id) ? refuse('no') : void applied.push(text.slice(0, 2))
      })
      await node.start()
      for (const id of ['a1', 'a2', 'a3', 'a4', 'b1'])
        await changes.send(id === 'a2' ? id.repeat(100_000) : id, { id, key: id.charAt(0) })
      async function firstLetter(): Promise<unknown> {
        for await (const { id, key, attempts } of group.deadLetters()) return [id, key, attempts]
        return undefined
      }
      await expect.poll(firstLetter, patience).toEqual(['a1', 'a', 2])
      await expect.poll(() => applied, patience).toEqual(['b1'])
      refused.delete('a1')
      await group.redrive(['a1'])
      await expect.poll(firstLetter, patience).toEqual(['a3', 'a', 1])
      expect(await group.discard(['a3'])).toBe(1)
      await changes.send('a5', { key: 'a' })
      await expect.poll(() => applied, patience).toEqual(['b1', 'a1', 'a2', 'a4', 'a5'])
      await expect.poll(() => group.stats(), patience).toMatchObject({ waiting: 0, dead: 0 })
    })
  })
}
