/**
 * The console against other sites, in a real browser: an invisible frame, a foreign name, a foreign form; and
 * the token that it wants when one is set.
 */
import { createServer, request, type Server } from 'node:http'
import type { Browser } from 'playwright-core'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type RunningShop, shops, until } from '../../examples/shop/running-shop.ts'
import { openBrowser, openPage } from './browser.ts'

const house = shops()
const token = 'a-token-of-some-length'
let shop: RunningShop
let guarded: RunningShop
let browser: Browser
let evil: Server
let evilUrl: string

/** A page of another site, which would like to press a button of ours. */
const trap = (url: string): string => `<h1>Win a prize</h1>
  <iframe src="${url}" style="position:absolute;inset:0;width:1280px;height:900px;opacity:0.01"></iframe>
  <form method="post" enctype="text/plain" action="${url}api/processes/payment-1/kill">
    <input name='{"signal":"SIGKILL","x":"' value='"}'><button>click me</button>
  </form>`

beforeAll(async () => {
  browser = await openBrowser()
  const flags = ['--instances', 'order=1,inventory=1']
  shop = await house.startShop({ flags })
  guarded = await house.startShop({ flags, environment: { HOLDFAST_TOKEN: token } })
  evil = createServer((_, response) => {
    response.writeHead(200, { 'content-type': 'text/html' }).end(trap(shop.url))
  })
  await new Promise<void>((resolve) => evil.listen(0, '127.0.0.1', resolve))
  const address = evil.address()
  evilUrl = `http://localhost:${typeof address === 'object' ? address?.port : 0}/`
}, 180_000)
afterAll(async () => {
  await browser?.close()
  evil?.close()
  await house.close()
})

it('stands in no frame of another site', async () => {
  const { page } = await openPage(browser, evilUrl)
  const frame = page.frames()[1]
  expect(frame).toBeDefined()
  await page.waitForTimeout(1_000)
  expect(await frame?.locator('h1', { hasText: 'Overview' }).count()).toBe(0)
  expect(frame?.url()).toMatch(/^chrome-error:/)
  await page.close()
})

it('a form of another site changes nothing', async () => {
  const { page } = await openPage(browser, evilUrl)
  const before = await shop.processes()
  const response = page.waitForResponse(/payment-1/)
  await page.getByRole('button', { name: 'click me' }).dispatchEvent('click')
  expect((await response).status()).toBe(403)
  expect(await shop.processes()).toEqual(before)
  await page.close()
})

it.each([
  '/',
  '/api/processes',
  '/api/console/stream',
  '/api/console/histories',
  '/healthz',
  '/api/orders/x',
])('a name that was made to point here reads nothing: %s', async (path) => {
  const status = await new Promise((resolve, reject) => {
    const headers = { host: 'evil.example' }
    request(new URL(path, shop.url), { headers }, (response) => {
      response.destroy()
      resolve(response.statusCode)
    })
      .on('error', reject)
      .end()
  })
  expect(status).toBe(403)
})

it('every answer of the console forbids frames and foreign code', async () => {
  for (const path of ['/', '/console/page.js', '/api/console/histories']) {
    const { headers } = await fetch(new URL(path, shop.url))
    const policy = headers.get('content-security-policy')
    expect(policy).toContain("default-src 'none'")
    expect(policy).toContain("script-src 'self'")
    expect(policy).toContain("frame-ancestors 'none'")
    expect(policy).not.toContain('unsafe')
    expect(headers.get('x-frame-options')).toBe('DENY')
  }
})

it('with a token, nobody sees or kills without it; health stays open', async () => {
  for (const path of ['/api/processes', '/api/console/stream', '/api/console/histories']) {
    expect((await guarded.get(path)).status, path).toBe(401)
  }
  const kill = '/api/processes/payment-1/kill'
  expect((await guarded.post(kill, { signal: 'SIGKILL' })).status).toBe(401)
  const authorization = `Bearer ${token}`
  expect((await guarded.post(kill, { signal: 'SIGCONT' }, { authorization })).status).toBe(200)
  expect((await guarded.get('/healthz')).status).toBe(200)
})

it('the form takes the token, refuses a wrong one, and the browser keeps a cookie', async () => {
  const { page, complaints } = await openPage(browser, guarded.url)
  const field = page.getByLabel('Token')
  await field.fill('something-else-entirely')
  await page.getByRole('button', { name: 'Open the console' }).click()
  await page.getByText('That is not the token.').waitFor()
  await field.fill(token)
  await page.getByRole('button', { name: 'Open the console' }).click()
  await page.getByRole('heading', { name: 'What happened' }).waitFor()
  const [cookie] = await page.context().cookies()
  expect(cookie).toMatchObject({ httpOnly: true, sameSite: 'Strict' })
  expect(cookie?.value).not.toContain(token)
  await page.reload()
  await page.getByRole('heading', { name: 'What happened' }).waitFor()
  expect(complaints.filter((text) => !/401|stream failed/.test(text))).toEqual([])
  await page.close()
})

it('beyond loopback a token is made; the printed address opens it, and does not keep the token', async () => {
  // For the guard an external address, for the network still this machine.
  const flags = ['--host', '::ffff:127.0.0.1', '--instances', 'order=1,inventory=1']
  const open = await house.startShop({ flags })
  expect((await open.get('/api/processes')).status).toBe(401)
  const printed = await until(
    'the address',
    () => /(http\S+#token=(\S+))/.exec(open.output()) ?? undefined,
  )
  const [, url = '', token = 'none'] = printed
  const { page } = await openPage(browser, url)
  await page.getByRole('heading', { name: 'What happened' }).waitFor()
  expect(page.url()).not.toContain(token)
  await page.close()
})
