/** The Lab in a real Chromium, offline and from a file. */
import { readFileSync } from 'node:fs'
import { gzipSync } from 'node:zlib'
import type { Browser, Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest'
import { experiments } from '../../../src/tools/lab/experiments/catalogue.ts'
import { twoPhase } from '../../../src/tools/lab/experiments/commit/commit.ts'
import { playTour } from '../../../src/tools/lab/world/tour.ts'
import { type OpenPage, openBrowser } from '../console/browser.ts'
import { labFile, openOffline, pressTour, shows } from './lab-page.ts'

let browser: Browser
const opened: OpenPage[] = []

beforeAll(async () => {
  browser = await openBrowser()
})
afterEach(async () => {
  for (const { page, complaints } of opened.splice(0)) {
    await page.close()
    expect(complaints).toEqual([])
  }
})
afterAll(() => browser.close())

async function open(address: string, width?: number): Promise<Page> {
  const one = await openOffline(browser, address, width)
  opened.push(one)
  return one.page
}

const press = (page: Page, name: string) => page.getByRole('button', { name, exact: true }).click()
const overflowing = (page: Page) =>
  page.evaluate(
    `[...document.querySelectorAll('html, .panel')].filter((one) => one.scrollWidth > one.clientWidth).map((one) => one.className)`,
  )

it('is one file within 300 kB compressed', () => {
  expect(gzipSync(readFileSync(labFile)).length).toBeLessThan(300_000)
})

it.each([
  { language: 'en', index: 0, width: 390, promise: 'The promise: ' },
  { language: 'zh', index: 1, width: 1_280, promise: '承诺：' },
] as const)(
  'every tour ends with its promise: $language, $width px wide',
  async ({ language, index, width, promise }) => {
    const page = await open(`?lang=${language}`, width)
    await page
      .locator('.preview .diagram')
      .nth(experiments.length - 1)
      .waitFor()
    expect(await overflowing(page)).toEqual([])
    for (const experiment of experiments) {
      await page.click(`nav [href="#${experiment.id}"]`)
      await shows(page, '.tour h2', experiment.tour[0].title[index])
      while ((await page.locator('.tour .go').count()) > 0) await pressTour(page)
      expect(await page.textContent('.lesson')).toBe(promise + experiment.tour[2].lesson[index])
      // The browser has made the same run as Node does.
      const { scene, nowMs } = await playTour(experiment)
      expect(await page.textContent('h1')).toBe(experiment.headline(scene)[index])
      expect(await page.textContent('[role=timer]')).toBe(`${nowMs} ms`)
      expect(await page.locator('[role=alert]').count()).toBe(experiment.id === '3pc' ? 1 : 0)
      expect(await page.innerText('main')).not.toMatch(
        language === 'zh' ? /[a-z]{2,} [a-z]{2,}/ : /\p{Script=Han}/u,
      )
      expect(await overflowing(page), experiment.id).toEqual([])
      if (width === 390) continue
      const [deck, timeline] = await Promise.all(
        ['.deck', '.timeline'].map((one) => page.locator(one).boundingBox()),
      )
      expect(
        deck.y + deck.height,
        `the player covers the timeline of ${experiment.id}`,
      ).toBeLessThanOrEqual(timeline.y)
    }
  },
)

it('a finger cuts links on a phone, and the same stroke joins them', async () => {
  const page = await open('#mesi', 390)
  const device = await page.context().newCDPSession(page)
  await device.send('Emulation.setTouchEmulationEnabled', { enabled: true })
  for (const word of ['Cut', 'Joined']) {
    const {
      x = 0,
      y = 0,
      width = 0,
      height = 0,
    } = (await page.locator('.board').boundingBox()) ?? {}
    const at = (share: number) => [{ x: x + width * share, y: y + height / 2 }]
    await device.send('Input.dispatchTouchEvent', { type: 'touchStart', touchPoints: at(0.2) })
    await device.send('Input.dispatchTouchEvent', { type: 'touchMove', touchPoints: at(0.58) })
    await device.send('Input.dispatchTouchEvent', { type: 'touchEnd', touchPoints: [] })
    await shows(page, '.events div', new RegExp(`^${word}: a–d, b–d$`))
  }
})

it('a phone that is turned shows more of the past, not an empty future', async () => {
  const page = await open('#raft&at=1500', 390)
  const needleIsRightOf = (x: number) =>
    page.waitForFunction(`(({ x }) => x > ${x} && x < innerWidth)(
      document.querySelector('.needle').getBoundingClientRect())`)
  await needleIsRightOf(250)
  await page.setViewportSize({ width: 840, height: 390 })
  await needleIsRightOf(600)
})

it('steps back and forth, changes the past, undoes that, and replays its link', async () => {
  const page = await open('#raft&end=700')
  await press(page, 'Slow clock')
  await page.keyboard.press('2')
  await page.keyboard.press('k')
  await page.waitForURL(/do=700-slow-a~700-kill-b&/)
  const [link, seen] = [page.url(), await page.innerText('.stage .state')]
  await press(page, 'One step back')
  await page.waitForSelector('.member.down', { state: 'detached' })
  await press(page, 'One step on')
  await page.waitForSelector('.member.down')
  await page.getByRole('slider').fill('100')
  await shows(page, 'h1', 'No leader')
  await press(page, 'Cut off')
  await page.waitForURL(/do=100-cut-ab.bc.bd.be&end=100$/)
  await press(page, 'Undo')
  await page.waitForURL(/700-kill-b&end=700&at=100$/)
  const other = await open(new URL(link).hash)
  expect(await other.innerText('.stage .state')).toBe(seen)
  await press(other, '中文')
  await shows(other, '.events', 'b 被终止')
})

it('plays by itself, and stops in the millisecond in which the tour needs the reader', async () => {
  const page = await open('#2pc')
  await press(page, 'Transfer')
  await page.getByLabel('Speed').selectOption('1')
  await press(page, 'Play')
  await page.waitForSelector('.lesson')
  await page.getByRole('button', { name: 'Play' }).waitFor()
  const { nowMs } = await playTour(twoPhase, { step: 1, goal: 0 })
  expect(await page.textContent('[role=timer]')).toBe(`${nowMs} ms`)
})

it('extends the link while it plays, past the last action', async () => {
  const page = await open('#raft&end=700')
  await press(page, 'Cut off')
  await press(page, 'Play')
  await page.waitForURL((url) => Number(/end=(\d+)/.exec(url.hash)?.[1]) > 750)
  await page.getByRole('button', { name: 'Play', exact: true }).waitFor({ state: 'detached' })
})

it('warns of a link from another version, and helps when a goal is out of reach', async () => {
  const page = await open('#raft&v=0.0.1&do=0-kill-a~0-kill-b~0-kill-c')
  await shows(page, '.toast', 'from Holdfast 0.0.1')
  await shows(page, 'h1', 'Too few are left')
  await pressTour(page)
  await shows(page, '.toast', 'could no longer be reached')
  await press(page, 'Step 3')
  await shows(page, '.tour h2', 'Two sides')
  while ((await page.locator('.tour .go').count()) > 0) await pressTour(page)
  await press(page, 'See a wiped disk break it')
  await shows(page, '[role=alert]', /has committed another in its place. The disk of . is wiped/)
})
