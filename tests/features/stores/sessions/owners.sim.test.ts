import { expect, it, vi } from 'vitest'
import { z } from 'zod'
import { OutcomeUnknownError } from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { central } from '../../../../src/features/stores/sessions/session-store.ts'
import { sessions } from '../../../../src/features/stores/sessions/sessions.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const hourMs = 3_600_000
const options = { idleMs: 3 * hourMs, owner: (data) => data.user }
const devices = async (logins, user) => (await logins.list(user)).map(({ data }) => data.device)

it(
  'lists the sessions of an owner, and ends one only for that owner',
  withNode(async ({ node }) => {
    const logins = sessions(node, 'logins', options)
    const phone = await logins.create({ user: 'ann', device: 'phone' })
    await sleep(node.runtime.timers, 10)
    const shared = await logins.create({ user: 'bob', device: 'desk' })
    await logins.renew(shared.id, (data) => ({ ...data, user: 'ann' }))
    expect(await devices(logins, 'ann')).toEqual(['desk', 'phone'])
    expect(await devices(logins, 'bob')).toEqual([])
    const [, { identifier }] = await logins.list('ann')
    expect(identifier).toBe(await logins.identify(phone.id))
    expect(await logins.end('bob', identifier)).toBe(false)
    expect(await logins.end('ann', identifier)).toBe(true)
    expect(await logins.get(phone.id)).toBeUndefined()
    expect(await devices(logins, 'ann')).toEqual(['desk'])
    await logins.deleteAll('ann')
    expect(await devices(logins, 'ann')).toEqual([])
  }),
)

it(
  'deleteAll deletes the data of the sessions, but not that of one with another owner now',
  withNode(async ({ node }) => {
    const logins = sessions(node, 'logins', options)
    for (let count = 0; count < 60; count += 1)
      await logins.create({ user: 'ann', device: 'phone' })
    const shared = await logins.create({ user: 'ann', device: 'desk' })
    await logins.renew(shared.id, (data) => ({ ...data, user: 'bob' }))
    await logins.deleteAll('ann')
    const stored = await (await node.port('sessions')).list('session:logins', { limit: 100 })
    expect(stored).toHaveLength(1)
    expect(await devices(logins, 'bob')).toEqual(['desk'])
  }),
)

it(
  'lists a session for as long as it is used',
  withNode(async ({ node }) => {
    const logins = sessions(node, 'logins', options)
    const { id } = await logins.create({ user: 'ann', device: 'used' })
    await logins.create({ user: 'ann', device: 'idle' })
    for (let hours = 0; hours < 12; hours += 2) {
      await logins.get(id)
      await sleep(node.runtime.timers, 2 * hourMs)
    }
    expect(await devices(logins, 'ann')).toEqual(['used'])
  }),
)

it(
  'lists sessions that were written without the index, as 0.4 does',
  withNode(async ({ node, another }) => {
    const records = await node.port('records')
    const oldNode = another()
    const old = sessions(oldNode, 'logins', {
      ...options,
      store: { ...central(), storage: () => records },
    })
    const logins = sessions(node, 'logins', options)
    for (let device = 0; device < 60; device++) await old.create({ user: 'ann', device })
    await records.put({ space: 'session:logins', key: 'damaged', value: '{', expected: 'absent' })
    const listed = await logins.list('ann')
    expect(listed).toHaveLength(60)
    expect(await logins.end('ann', listed[0].identifier)).toBe(true)
    await logins.get((await old.create({ user: 'bob', device: 'later' })).id)
    expect(await devices(logins, 'bob')).toEqual(['later'])
    await expect(old.list('ann')).rejects.toThrow('use deleteAll')
    await oldNode.stop()
  }),
)

it(
  'ends a session without reading the others of its owner',
  withNode(async ({ node }) => {
    const records = await node.port('records')
    const get = vi.fn(records.get)
    const options = { idleMs: 60_000, owner: () => 'ann' }
    const logins = sessions({ ...node, port: async () => ({ ...records, get }) }, 'many', options)
    for (let count = 0; count < 20; count += 1) await logins.create({})
    const [{ identifier }] = await logins.list('ann')
    get.mockClear()
    expect(await logins.end('ann', identifier)).toBe(true)
    expect(get.mock.calls.length).toBeLessThan(20)
  }),
)

it(
  'lists and ends a session whose data a deploy has made unreadable',
  withNode(async ({ node, another }) => {
    await using deployed = another()
    await sessions(node, 'logins', options).create({ user: 'ann' })
    const schema = z.object({ user: z.string(), device: z.string() })
    const logins = sessions(deployed, 'logins', { ...options, schema })
    const [old] = await logins.list('ann')
    expect(old.data).toBeUndefined()
    expect(await logins.end('ann', old.identifier)).toBe(true)
  }),
)

it(
  'reports a call whose read got no reply as not applied',
  withNode(async ({ node }) => {
    const logins = sessions(node, 'logins', options)
    const { id } = await logins.create({ user: 'ann' })
    vi.spyOn(await node.port('records'), 'get').mockRejectedValue(
      new OutcomeUnknownError('no reply'),
    )
    const calls = [() => logins.get(id), () => logins.renew(id), () => logins.list('ann')]
    for (const call of calls)
      await expect(call()).rejects.toMatchObject({ code: 'unavailable', outcome: 'not-applied' })
  }),
)
