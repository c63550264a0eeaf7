/**
 * Sessions under faults: three processes serve the same browsers, and read, change, renew and end their sessions
 * at the same time. Processes and store are killed, paused and cut off.
 *
 * The checkers:
 *   resurrected  A request that begins after a logout has no session.
 *   lost         A change that was confirmed is in the data of every later one.
 *   phantom      No change is there twice, or after it was refused.
 *   fixation     An id never sees the privileges that a later id was given.
 */
import {
  central,
  type Session,
  type SessionStore,
  type Sessions,
  sessions,
} from '../../../src/api/data.ts'
import { sleep } from '../../../src/api/runtime.ts'
import { outcomeOf } from '../../../src/core/errors/errors.ts'
import type { World } from '../../../src/testing/world.ts'
import { keepRunning } from '../keyspace/keyspace.sim.ts'

interface Login {
  readonly user: string
  readonly level: number
  readonly cart: readonly number[]
}

interface Browser {
  session: Session<Login>
  hasEnded: boolean
  readonly confirmed: number[]
}

export function sessionsScenario(store: SessionStore = central()): (world: World) => void {
  return (world) => {
    const browsers: Browser[] = []
    const refused = new Set<number>()
    let items = 0

    async function add(logins: Sessions<Login>, { session, confirmed }: Browser) {
      const item = ++items
      const before = [...confirmed]
      const after = await logins
        .update(session.id, (data) => ({ ...data, cart: [...data.cart, item] }))
        .catch((error: unknown) => {
          if (outcomeOf(error) !== 'not-applied') throw error
        })
      if (!after) return void refused.add(item)
      const { cart } = after.data
      if (before.some((one) => !cart.includes(one))) world.fail('lost', `${before} in ${cart}`)
      if (new Set(cart).size < cart.length || cart.some((one) => refused.has(one))) {
        world.fail('phantom', String(cart))
      }
      confirmed.push(item)
      if (cart.length > before.length + 1) world.reached('parallel changes met')
      return after
    }

    async function request(logins: Sessions<Login>, browser: Browser, choice: number) {
      const { session, hasEnded } = browser
      let seen: Session<Login> | undefined
      if (choice < 0.04) {
        const earlier = [...browsers]
        await logins.deleteAll('ann')
        for (const one of earlier) one.hasEnded = true
      } else if (choice < 0.2) {
        seen = await logins.renew(session.id, (data) => ({ ...data, level: data.level + 1 }))
        browser.session = seen ?? browser.session
        const old = await logins.get(session.id)
        if (old && old.data.level > session.data.level) world.fail('fixation', session.id)
      } else {
        seen = await (choice < 0.4 ? logins.get(session.id) : add(logins, browser))
      }
      if (hasEnded) world.reached('a request came after the logout')
      if (hasEnded && seen !== undefined) world.fail('resurrected', session.id)
    }

    /** In a session of its own, which nobody renews: an id that was replaced long ago logs nobody out. */
    async function logoutDuringChange(logins: Sessions<Login>) {
      const { id } = await logins.create({ user: 'bob', level: 0, cart: [] })
      leaving = id
      await logins.delete(id)
      if (await logins.get(id)) world.fail('resurrected', id)
    }
    let leaving = ''

    for (const name of ['a', 'b', 'c']) {
      let rounds = 0
      world.process(name, async (node) => {
        const { random, timers } = node.runtime
        const logins = sessions<Login>(node, 'logins', {
          idleMs: 5_000,
          owner: ({ user }) => user,
          store,
        })
        if (store.storage) await node.start()
        for (; rounds < 60; rounds += 1) {
          // All wake at the same moments, so that their requests meet.
          await sleep(timers, 50 - (node.runtime.clock.wallMs() % 50))
          const browser = browsers.at(-1)
          const choice = random.fraction('kind')
          if (browser === undefined || choice < (browser.hasEnded ? 0.3 : 0.03)) {
            const session = await logins.create({ user: 'ann', level: 0, cart: [] })
            browsers.push({ session, hasEnded: false, confirmed: [] })
          } else if (choice > 0.85) await logoutDuringChange(logins)
          else await request(logins, browser, random.fraction('request'))
          await logins.update(leaving, (data) => data)
        }
        if (store.storage) keepRunning(node)
      })
    }
  }
}
