/** A rolling deploy from groups in records, by the previous release and by this one, to Kafka's own. */
import { once } from 'node:events'
import { setTimeout as passMs } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { patience } from '../../../../tests/drivers/live-brokers.ts'
import { builtRelease, previousRelease } from '../../../../tests/golden/stores.mjs'
import { consumed, groupFixture, kafkaClients, numbers, sendAll, sorted } from '../groups.ts'

const doneIn = (lines: readonly string[]): number[] =>
  lines.flatMap((line) => /^done (\d+)/.exec(line)?.[1] ?? []).map(Number)

engineSuiteWith(describe)('kafka', 'the handover of a group to Kafka', () => {
  const fixture = groupFixture()

  describe.each(kafkaClients)('over %s', (client) => {
    test('waits for the old members, goes on at their checkpoints, and keeps them out afterwards', async () => {
      const name = fixture.unique()
      const request = { client, name, workMs: 200, release: builtRelease(previousRelease) }
      const heard: string[] = []
      const old = fixture.process(request, heard)
      await expect.poll(() => heard, patience).toContain('started')
      const service = fixture.service(client, name)
      await sendAll(service, numbers(0, 8))
      await expect.poll(() => doneIn(heard).length, patience).toBe(8)

      const got = await consumed(service, 'newest')
      await expect.poll(() => service.events.join(), patience).toMatch(/groupDelayed: .* still run/)
      await sendAll(service, numbers(8, 200))
      await expect.poll(() => doneIn(heard).length, patience).toBeGreaterThan(20)
      expect(got).toEqual([])
      old.kill('SIGTERM')
      await once(old, 'close')
      await expect.poll(() => sorted([...doneIn(heard), ...got]), patience).toEqual(numbers(0, 200))
      expect(got.length).toBeGreaterThan(0)
      expect(service.events).toContain('groupHandedOver')

      await service.node.stop()
      const late: string[] = []
      fixture.process(request, late)
      await expect.poll(() => late, patience).toContain('started')
      const next = fixture.service(client, name)
      await sendAll(next, numbers(200, 208))
      await passMs(2_000)
      const more = await consumed(next)
      await expect.poll(() => sorted(more), patience).toEqual(numbers(200, 208))
      expect(late).toEqual(['started'])
      expect(next.events).not.toContain('groupHandedOver')
    })

    test('repeats only the uncommitted tail of a killed member', async () => {
      const name = fixture.unique()
      const heard: string[] = []
      const old = fixture.process(
        { client, name, workMs: 300, release: builtRelease(previousRelease) },
        heard,
      )
      await expect.poll(() => heard, patience).toContain('started')
      const service = fixture.service(client, name)
      await sendAll(service, numbers(0, 100))
      await expect.poll(() => doneIn(heard).length, patience).toBeGreaterThan(20)
      old.kill('SIGKILL')
      await once(old, 'close')
      const done = doneIn(heard)
      const got = await consumed(service)
      await expect.poll(() => sorted(new Set([...done, ...got])), patience).toEqual(numbers(0, 100))
      expect(got.filter((value) => done.includes(value)).length).toBeLessThanOrEqual(8)
    })

    test('keeps the lag and the start of the old group, and happens once', async () => {
      const name = fixture.unique()
      const topic = `shop.${name}`
      const old = fixture.service(client, name, { groups: 'records' })
      await sendAll(old, numbers(0, 8))
      await consumed(old, 'newest')
      await old.node.stop()
      const first = fixture.service(client, name)
      await sendAll(first, numbers(8, 16))
      expect(await first.orders.group('billing').stats()).toMatchObject({ waiting: 8, members: 0 })
      const got = await consumed(first)
      await expect.poll(() => sorted(got), patience).toEqual(numbers(8, 16))
      await first.node.stop()

      // A second handover would undo this reset.
      const partitions = numbers(0, 4).map((partition) => ({ partition, offset: '0' }))
      await fixture.admin.setOffsets({ groupId: `${topic}.billing`, topic, partitions })
      const again = await consumed(fixture.service(client, name))
      await expect.poll(() => sorted(again), patience).toEqual(numbers(0, 16))

      const back = fixture.service(client, name, { groups: 'records' })
      const none = await consumed(back)
      await expect.poll(() => back.events.join(), patience).toMatch(/has moved to the Kafka group/)
      expect(none).toEqual([])
    })
  })
})
