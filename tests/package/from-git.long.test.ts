/**
 * Everything that starts from a clean clone: a git URL with npm and pnpm, `npm pack`, `npm ci` and `npm start`. Each
 * installs all development dependencies.
 */
import { execFileSync } from 'node:child_process'
import { cpSync, existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { afterEach, expect, it } from 'vitest'
import { type RunningShop, shops, until } from '../examples/shop/running-shop.ts'
import { emptyProject, npm, type Project, root } from './installed-package.ts'
import { expectReadmeExamples, packagesOfExamples } from './readme-examples.ts'
import { expectTour, tools, tourFiles } from './toolchains.ts'

const timeout = 2_400_000
const house = shops()
const projects: Project[] = []

afterEach(async () => {
  await house.close()
  for (const project of projects.splice(0)) project.remove()
})

function newProject(): Project {
  const project = emptyProject()
  projects.push(project)
  project.write(tourFiles)
  return project
}

/** A repository with the tracked files as they are now, committed or not. */
function cleanClone(): string {
  const folder = house.freshFolder()
  const git = (cwd: string, ...words: string[]) =>
    execFileSync('git', words, { cwd, encoding: 'utf8' })
  for (const path of git(root, 'ls-files', '-z').split('\0')) {
    if (path !== '' && existsSync(join(root, path))) cpSync(join(root, path), join(folder, path))
  }
  git(folder, 'init', '--quiet')
  git(folder, 'add', '--all', '--force')
  git(folder, '-c', 'user.name=Test', '-c', 'user.email=test@localhost', 'commit', '-qm', 'Copy')
  return folder
}

const gitUrl = (): string => `git+${pathToFileURL(cleanClone())}`

function expectBothBuilds(app: Project): void {
  expectTour(app.run('tour.mjs'))
  expectTour(app.run('tour.cjs', { flags: ['--no-require-module'] }))
}

/** Every service is killed once. The shop must be idle, so that the stock can be counted. */
async function expect400OrdersUnderKills(shop: RunningShop): Promise<void> {
  const victims = (await shop.processes()).map(({ instance }) => instance)
  const statuses: string[] = []
  let next = 0
  async function customer(): Promise<void> {
    while (next < 400) {
      const index = next++
      const victim = index % 45 === 30 ? victims.shift() : undefined
      if (victim) await shop.post(`/api/processes/${victim}/kill`, { signal: 'SIGKILL' })
      const orderId = await shop.order(`key-${index}`, undefined, `u${1 + (index % 100)}`)
      statuses.push((await shop.untilEnded(orderId)).status)
    }
  }
  await Promise.all(Array.from({ length: 20 }, customer))
  expect(statuses).toEqual(Array(400).fill('confirmed'))
  await until('all processes to be back', async () =>
    (await shop.get('/healthz')).status === 200 ? true : undefined,
  )
  expect((await shop.processes()).filter(({ restarts }) => restarts === 0)).toEqual([])
  expect((await shop.get('/api/inventory/sku-001')).body).toMatchObject({ sold: 400, reserved: 0 })
  expect(await shop.brokenInvariants()).toEqual([])
}

it('npm installs from a git URL; the demo takes 400 orders under kills', { timeout }, async () => {
  const app = newProject()
  npm(app.folder, 'install', '--no-audit', '--no-fund', gitUrl())
  expectBothBuilds(app)
  const command = ['npx', '--no-install', 'holdfast', 'demo', '--idle']
  await expect400OrdersUnderKills(await house.startShop({ command, cwd: app.folder }))
})

it("the README's examples run from a git URL", { timeout }, async () => {
  const app = newProject()
  npm(app.folder, 'install', '--no-audit', '--no-fund', gitUrl(), ...packagesOfExamples)
  await expectReadmeExamples(app)
})

it('npm start is the only command in a clone; 400 orders under kills', { timeout }, async () => {
  const command = ['npm', 'start', '--', '--idle']
  const shop = await house.startShop({ command, cwd: cleanClone(), readyMaxMs: 600_000 })
  await expect400OrdersUnderKills(shop)
})

it('pnpm installs from a git URL, with hoist: false', { timeout }, () => {
  const app = newProject()
  const url = gitUrl()
  const add = (allowBuilds: Record<string, boolean>) => {
    const settings = { hoist: false, updateNotifier: false, allowBuilds }
    app.write({ 'pnpm-workspace.yaml': JSON.stringify(settings) })
    return app.run('add', { node: tools.pnpm(), args: [url], timeoutMs: timeout })
  }
  // As the installation guide says: pnpm refuses to build it, and prints the entry that allows that.
  const refused = add({}).stderr
  const [, entry] = /"(holdfast@git\+.*)": true/.exec(refused) ?? []
  expect(entry, refused).toBeDefined()
  const { status, stdout, stderr } = add({ [entry]: true })
  expect(status, stdout + stderr).toBe(0)
  expectBothBuilds(app)
})

it('npm pack is the only command in a clone, and prints only the file name', { timeout }, () => {
  const clone = cleanClone()
  const name = npm(clone, 'pack', '--silent').trim()
  expect(name).toMatch(/^holdfast-\S+\.tgz$/)
  const app = newProject()
  npm(app.folder, 'install', '--no-audit', '--no-fund', join(clone, name))
  const manifestIn = (folder: string) => readFileSync(join(folder, 'package.json'), 'utf8')
  expect(manifestIn(join(app.folder, 'node_modules/holdfast'))).not.toContain('"prepare"')
  expect(manifestIn(clone)).toBe(manifestIn(root))
  expectBothBuilds(app)
})

it('npm ci neither compiles nor builds', { timeout }, () => {
  const clone = cleanClone()
  const args = ['--no-audit', '--no-fund', '--foreground-scripts', '--prefix', clone]
  const { status, stdout, stderr } = newProject().run('ci', {
    node: 'npm',
    args,
    timeoutMs: timeout,
  })
  expect(status, stderr).toBe(0)
  expect(stdout + stderr).not.toMatch(/node-gyp rebuild|gyp info/)
  expect(existsSync(join(clone, 'dist'))).toBe(false)
})
