/** The route in the spans of `traced`, in each line of Hono and each way to load it. */
import { execFileSync } from 'node:child_process'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { traced } from '../../src/api/hono.ts'
import { traceRecorder } from '../../src/api/observability.ts'
import { holdfast } from '../../src/index.ts'
import { outline, traceparent } from '../core/observability/tracing/fixture.ts'

const hono4 = join(import.meta.dirname, 'hono-4')
const importHono4 = (file: string) =>
  import(pathToFileURL(join(hono4, 'node_modules/hono/dist', file)).href)

beforeAll(() => {
  execFileSync('npm', ['ci', '--ignore-scripts', '--no-audit', '--prefer-offline'], { cwd: hono4 })
}, 300_000)

const required = (from: string) => {
  const require = createRequire(from)
  return [require('hono'), require('hono/combine')]
}

describe.each([
  ['import of Hono 5', () => [import('hono'), import('hono/combine')]],
  ['require of Hono 5', () => required(import.meta.url)],
  ['import of Hono 4', () => ['index.js', 'middleware/combine/index.js'].map(importHono4)],
  ['require of Hono 4', () => required(join(hono4, 'package.json'))],
])('with %s', (_, load) => {
  it.each([
    ['a handler before a catch-all', '/orders/7', '7', 'GET /orders/:id'],
    ['the catch-all', '/other', 'page', 'GET /*'],
    ['a handler that throws', '/broken/7', 'failed', 'GET /broken/:id!'],
    ['a handler of a mounted app', '/api/users/7', '7', 'GET /api/users/:name'],
    ['middleware that answers', '/admin/7', 'denied', 'GET /admin/*'],
  ])('TR-2: a span has the route of %s', async (_, path, body, name) => {
    const [{ Hono }, { every }] = await Promise.all(load())
    const traces = traceRecorder()
    const node = holdfast({ namespace: 'shop', observe: [traces] })
    onTestFinished(() => node.stop())
    const pass = (_context, next) => next()
    const app = new Hono()
      .onError((_error, c) => c.text('failed', 500))
      .use(traced(node), pass)
      .use(
        '/admin/*',
        every(pass, pass, pass, (c) => c.text('denied', 401)),
      )
      .get('/admin/:id', (c) => c.text('secret'))
      .get('/orders/:id', (c) => c.text(c.req.param('id')))
      .get('/broken/:id', () => Promise.reject(new Error('broken')))
      .route(
        '/api',
        new Hono().get('/users/:name', (c) => c.text(c.req.param('name'))),
      )
      .get('*', (c) => c.text('page'))

    const response = await app.request(path, { headers: { traceparent } })

    expect(await response.text()).toBe(body)
    expect(outline(traces)).toEqual([name])
  })
})
