/**
 * What a service loads from the packed package if it uses only jobs on Postgres.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { engineSuiteWith, postgresServer } from '../../src/api/testing/engines.ts'
import { installedPackage, modulesIn } from './installed-package.ts'
import { loadRecorder, pinned } from './toolchains.ts'

const service = `
  import { holdfast } from 'holdfast'
  import { postgres } from 'holdfast/drivers/postgres'
  import { job } from 'holdfast/jobs'
  const node = holdfast({ namespace: 'only-jobs', otherwise: postgres(process.argv[2]) })
  const doubling = job(node, 'double')
  doubling.consume((number) => 2 * number)
  await node.start()
  const { id } = await doubling.begin(21)
  console.log((await doubling.wait(id)).result)
  await node.stop()`

/** Deletes the package once the node has started, as a deploy may. */
const redeployed = `
  import { rmSync } from 'node:fs'
  import { holdfast } from 'holdfast'
  import { lock } from 'holdfast/coordination'
  import { postgres } from 'holdfast/drivers/postgres'
  import { schedules, workflow } from 'holdfast/jobs'
  const [database, otherwise] = [postgres(process.argv[2]), postgres(process.argv[2])]
  const node = holdfast({ namespace: 'redeployed', database, otherwise })
  let onStep
  const nextStep = () => new Promise((resolve) => (onStep = resolve))
  const echo = workflow(node, 'echo', {}, (text, flow) => flow.step('echo', () => onStep(text)))
  const echoes = schedules(node, 'echoes', { to: echo })
  await node.start()
  rmSync('node_modules/holdfast', { recursive: true })
  for (const begin of [
    () => database.transaction((tx) => echo.beginIn(tx, 'outbox')),
    () => echoes.set('often', { everyMs: 100, input: 'schedule' }),
  ]) console.log((await Promise.all([nextStep(), begin()]))[0])
  await lock(node, 'late', { ttlMs: 60_000 }).run('key', () => console.log('lock'))
  await node.stop()`

const needed = [
  /^features\/jobs\/(all-jobs|job\/|core\/(?!outbox\/(destination|sender))|schedules\/failure-markers)/,
  /^drivers\/postgres\/(client|connection|database|driver|jobs|positions|routines|server)\b/,
  /^drivers\/shared\/(connection|jobs|names|pool-snapshot|response-timeout|stored-values|subscribe-with-retry|transactions)\b/,
  /^(api|node)\//,
  /^core\/(errors|options|ports|values|runtime(?!\/nodejs\/sqlite))\b/,
  /^core\/(primitives\/(calls|encryption|remote-branch\/pooler)|sql\/(database-identity|join|pg-pipeline))\b/,
  /^core\/observability\/(events\/|tracing\/(conventions|propagation)|[^/]+$)/,
  /^core\/resilience\/(backoff|limiter\/rate)\./,
]

const ofOtherFeatures = [
  // The clients of workflows and schedules work without `start`, and check and copy their arguments before they first wait.
  /^features\/jobs\/workflow\/(workflow|client|export|fork\/(fork-origin|shared-steps)|load-runner|repair|report-end)\b/,
  /^features\/jobs\/workflow\/(children\/(cancel-job|child-client)|continuation\/(current-input|message-ids|replace-run|run-version))\./,
  /^features\/jobs\/workflow\/replay\/(call-plans|call-record|difference|entries|history|repairs|stored-error)\./,
  // A history has tickets, and a command that ends a run releases its keys.
  /^features\/jobs\/workflow\/exclusive\/(tickets|key-queue|key-store)\./,
  // For the option `quotas`, and for the dynamic rules of a job.
  /^core\/resilience\/(limiter\/outage|overrides\/targets)\./,
  /^features\/jobs\/schedules\/(schedules|inherited-job|poll-timer|stored-schedule|view)\./,
  /^core\/primitives\/cron\/(bounds|clock-gaps|control|cron-dialects|due-times)\./,
  // A port can be opened long after the start, when the files may be gone. The driver also checks these tables when it opens.
  /^drivers\/postgres\/(advisory|cache|entries|(shared-)?lease|logs|migrations|queue|rates|record|registry|search\/(migrations|tables))/,
  /^drivers\/shared\/(cache|entries|lease|logs|polling|pull-consumer|(sql-)?queue|rates|record|registry|session-keep-alive)/,
  // The root exports them, and they load the rest when they are called.
  /^(features\/rules\/dynamic-rules|tools\/erase\/erase)\./,
  // `branches()` and `logicalDecoding()` are synchronous.
  /^drivers\/((postgres|shared)\/branches\/|postgres\/decoding\/logical-decoding)/,
]
const allowed = [...needed, ...ofOtherFeatures]

engineSuiteWith(describe)('postgres', 'a service with only jobs on Postgres', () => {
  it('loads only the listed modules, and none after its start', {
    timeout: 240_000,
  }, async () => {
    const app = installedPackage(pinned('pg'))
    onTestFinished(() => app.remove())
    await using server = await postgresServer()
    app.write({ ...loadRecorder, 'service.mjs': service, 'redeployed.mjs': redeployed })
    const end = app.run('service.mjs', { flags: ['--import=./register.mjs'], args: [server.url] })
    expect(end, end.stderr).toMatchObject({ status: 0, stdout: '42\n' })

    const loaded = readFileSync(join(app.folder, 'loaded.txt'), 'utf8')
    const packages = new Set(loaded.match(/(?<=node_modules\/)(?!pg\b)[^/]+/g))
    expect([...packages].sort()).toEqual(['croner', 'devalue', 'holdfast'])
    const modules = loaded
      .split('\n')
      .filter((url) => url.includes('/holdfast/dist/'))
      .flatMap((url) => modulesIn(new URL(url)))
    expect(modules).toContainEqual(expect.stringMatching(/^drivers\/postgres\/jobs\//))
    expect(modules.filter((path) => !allowed.some((pattern) => pattern.test(path)))).toEqual([])

    const late = app.run('redeployed.mjs', { args: [server.url] })
    expect(late, late.stderr).toMatchObject({ status: 0, stdout: 'outbox\nschedule\nlock\n' })
  })
})
