import { describe, expect, it } from 'vitest'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import {
  central,
  type SessionStore,
} from '../../../../src/features/stores/sessions/session-store.ts'
import {
  type Sessions,
  type SessionsOptions,
  sessions,
} from '../../../../src/features/stores/sessions/sessions.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

interface Login {
  id: number | null
  email?: string
}
type Deploy = (options?: Partial<SessionsOptions<Login>>) => Sessions<Login>

const ann: Login = { id: 7, email: 'ann@example.com' }
const byId = { owner: (data: Login) => data.id }
const byEmail = { owner: (data: Login) => data.email }
/** Tokens without Web Crypto, which does not run in virtual time. */
const plainTokens: SessionStore = {
  store: 'plain',
  carriesData: true,
  encode: async (claims) => JSON.stringify(claims),
  decode: async (id) => JSON.parse(id),
}

describe.each([central(), plainTokens])('$store', (store) => {
  const deploys = (body: (deploy: Deploy, pass: (ms: number) => Promise<void>) => Promise<void>) =>
    withNode(async ({ node, another }) => {
      const nodes: HoldfastNode[] = []
      const deploy: Deploy = (options) => {
        const next = another()
        nodes.push(next)
        return sessions<Login, Login>(next, 'logins', { idleMs: 600_000, store, ...options })
      }
      await body(deploy, (ms) => sleep(node.runtime.timers, ms))
      for (const one of nodes) await one.stop()
    })

  for (const [change, earlier] of Object.entries({ added: {}, changed: byEmail })) {
    it(
      `SS-4: deleteAll ends sessions from before owner was ${change}`,
      deploys(async (deploy) => {
        const [before, after] = [deploy(earlier), deploy(byId)]
        const login = async () => (await before.create(ann)).id
        const [unused, other] = [await login(), await before.create({ id: 8 })]
        const used = [
          await after.get(await login()),
          await after.update(await login(), (data) => data),
          await after.renew(await login()),
        ]
        expect(used.map((session) => session?.owner)).toEqual(['7', '7', '7'])
        await after.deleteAll(7)
        for (const session of used) expect(await before.get(session?.id ?? '')).toBeUndefined()
        expect(await after.renew(unused)).toBeUndefined()
        expect(await after.get(unused)).toBeUndefined()
        expect(await before.get(unused)).toBeUndefined()
        expect(await after.get(other.id)).toBeDefined()
        expect(await after.get((await after.create(ann)).id)).toBeDefined()
      }),
    )
  }

  it(
    'updates sessions after owner was removed, and keeps their logout',
    deploys(async (deploy) => {
      const [before, after] = [deploy(byId), deploy()]
      const { id } = await before.create(ann)
      expect(await after.update(id, (data) => data)).toBeDefined()
      await before.deleteAll('7')
      expect(await after.get(id)).toBeUndefined()
    }),
  )

  it(
    'can delete a session on whose data a new owner fails',
    deploys(async (deploy) => {
      const { id } = await deploy().create({ id: 0.5 })
      const after = deploy(byId)
      await expect(after.get(id)).rejects.toMatchObject({ code: 'schema-mismatch' })
      await after.delete(id)
      expect(await after.get(id)).toBeUndefined()
    }),
  )

  it(
    'keeps a login from the old id when the change modifies its argument',
    deploys(async (deploy) => {
      const logins = deploy()
      const guest = await logins.create({ id: null })
      await logins.renew(guest.id, (data) => Object.assign(data, ann))
      expect((await logins.get(guest.id))?.data).toEqual({ id: null })
      expect((await deploy(byId).create({ id: null })).owner).toBeUndefined()
    }),
  )

  for (const option of ['idleMs', 'ageMaxMs']) {
    it(
      `SS-4: a raised ${option} applies from the next use`,
      deploys(async (deploy, pass) => {
        const { id } = await deploy({ [option]: 5_000 }).create(ann)
        const after = deploy()
        await after.get(id)
        await pass(500_000)
        expect(await after.get(id)).toBeDefined()
      }),
    )

    it(
      `SS-4: a lowered ${option} ends unused sessions`,
      deploys(async (deploy, pass) => {
        const { id } = await deploy().create(ann)
        await pass(66_000)
        expect(await deploy({ [option]: 5_000 }).get(id)).toBeUndefined()
      }),
    )
  }

  it(
    'SS-4: a lowered idleMs keeps a session whose last use was not written',
    deploys(async (deploy, pass) => {
      const [before, after] = [deploy(), deploy({ idleMs: 5_000 })]
      const { id } = await before.create(ann)
      await pass(50_000)
      await before.get(id)
      expect(await after.get(id)).toBeDefined()
      await pass(6_000)
      expect(await after.get(id)).toBeUndefined()
    }),
  )
})
