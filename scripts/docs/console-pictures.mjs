/**
 * Takes the README's pictures from the demo, and those of `docs/operations/console.md` by running the console's browser tests.
 * The charts fill first, for so many seconds: `node scripts/docs/console-pictures.mjs [SECONDS] [readme|manual]`, default 240 and both.
 */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { chromium } from 'playwright-core'

const [seconds = 240, only] = process.argv.slice(2)
const fillMs = seconds * 1_000
const folder = 'docs/images/console'
mkdirSync(folder, { recursive: true })
const tests = [
  'dashboard',
  'releases',
  'workloads',
  'stored-work',
  'runs-and-forms',
  'history',
  'health',
].map((name) => `tests/tools/console/${name}`)

if (only !== 'manual') await readmePictures()
if (only !== 'readme') {
  execFileSync(process.execPath, ['scripts/tests/test-live.mjs', '--project=long', ...tests], {
    stdio: 'inherit',
    env: {
      ...process.env,
      HOLDFAST_SLOW_SERVICE: 'payment',
      HOLDFAST_PICTURES: folder,
      HOLDFAST_PICTURES_AFTER_MS: String(fillMs),
    },
  })
}

async function readmePictures() {
  const executablePath = process.env.HOLDFAST_CHROMIUM ?? '/usr/bin/chromium'
  const browser = await chromium.launch({ executablePath })
  const demo = spawn(process.execPath, ['scripts/start.mjs', '--port', '0'], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const ended = once(demo, 'exit')
  try {
    const url = await new Promise((resolve, reject) => {
      ended.then(() => reject(new Error('the demo ended before it was ready')))
      createInterface({ input: demo.stdout }).on('line', (line) => {
        console.log(line)
        if (line.includes(' is ready: ')) resolve(line.split(' ').at(-1))
      })
    })
    const page = await browser.newPage({ viewport: { width: 1_280, height: 860 } })
    await page.goto(url)
    await page.waitForTimeout(fillMs)
    const session = await page.context().newCDPSession(page)
    for (const colorScheme of ['light', 'dark']) {
      await page.emulateMedia({ colorScheme })
      await page.waitForTimeout(500)
      const { data } = await session.send('Page.captureScreenshot', { format: 'webp', quality: 50 })
      writeFileSync(`${folder}/demo-${colorScheme}.webp`, data, 'base64')
    }
  } finally {
    demo.kill()
    await Promise.all([browser.close(), ended])
  }
}
