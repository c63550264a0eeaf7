/**
 * What a service loads from the packed package if it uses only jobs on Postgres.
 */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { engineSuiteWith, postgresServer } from '../../src/testing/engines/index.ts'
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

const allowed = [
  /^(jobs|drivers\/(postgres|shared))\//,
  /^(errors|codecs|node|ports|primitives|runtime(?!\/nodejs\/sqlite))\b/,
  /^observability\/(events\/|tracing\/(conventions|propagation)|[^/]+$)/,
  /^resilience\/(backoff|limiter\/rate)\./,
  /^compat\/(dispatch|node\/(holdfast|stubs)|workflows)\b/,
  // `beginIn` uses the outbox when the transaction is on another database.
  /^messaging\/(outbox|dispatch|queue\/(message-options|payloads|support))\b/,
  // For the steps of workflows that run in a transaction.
  /^transactions\/(isolation|steps|participant\/savepoints)\b/,
]

engineSuiteWith(describe)('postgres', 'a service with only jobs on Postgres', () => {
  it('runs without the SQLite library, and loads no other feature', {
    timeout: 240_000,
  }, async () => {
    const app = installedPackage('--omit=optional', pinned('pg'))
    onTestFinished(() => app.remove())
    expect(existsSync(join(app.folder, 'node_modules/@photostructure/sqlite'))).toBe(false)
    await using server = await postgresServer()
    app.write({ ...loadRecorder, 'service.mjs': service })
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
  })
})
