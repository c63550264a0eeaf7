/**
 * Sessions of the shop: a guest fills a cart, keeps it at the login, and can log out on all devices. They are in
 * the node's records, so they outlive the gateway. The shop has no passwords: a login believes the name.
 */
import type { HoldfastNode } from 'holdfast'
import { sessions } from 'holdfast/data'
import { withSession } from 'holdfast/hono'
import { z } from 'zod'
import { Items, name } from '../shared/contracts.ts'
import { bodyOf, type ShopApp } from './http.ts'
import { parse } from './routes.ts'

const Visit = z.object({ userId: name.optional(), cart: z.array(Items.element).max(20) })
const Login = z.object({ userId: name })

export function addVisits(app: ShopApp, node: HoldfastNode): ShopApp {
  const visits = sessions(node, 'visits', {
    schema: Visit,
    idleMs: 1_800_000,
    owner: ({ userId }) => userId,
  })
  // The example is served over plain HTTP.
  const visit = withSession(visits, { secure: false })

  app.post('/api/session', visit, async (c) =>
    c.json(await c.var.session.create({ cart: [] }), 201),
  )
  app.get('/api/session', visit, (c) => c.json(c.var.session.require()))
  app.post('/api/session/cart', visit, async (c) => {
    const item = parse(Items.element, await bodyOf(c))
    return c.json(await c.var.session.update((data) => ({ ...data, cart: [...data.cart, item] })))
  })
  app.post('/api/session/login', visit, async (c) => {
    const { userId } = parse(Login, await bodyOf(c))
    return c.json(await c.var.session.renew((data) => ({ ...data, userId })))
  })
  app.post('/api/session/logout', visit, async (c) => {
    const { session } = c.var
    const userId = c.req.query('everywhere') === undefined ? undefined : session.require().userId
    if (userId !== undefined) await visits.deleteAll(userId)
    await session.delete()
    return c.json({})
  })
  return app
}
