/**
 * `holdfast cluster` as its operator uses it: every command as a process of its own, on members that are
 * processes of their own.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type ClusterOptions, clusterStores } from '../../../../src/api/drivers/cluster.ts'
import { type NodeRuntime, nodeRuntime } from '../../../../src/api/runtime/nodejs.ts'
import { certificateAuthority } from '../../../../src/api/testing/engines.ts'
import { freePort } from '../../../../src/testing/engines/ports.ts'
import type { ClusterStatus } from '../../../../src/tools/cli/cluster/cluster-status.ts'

const command = fileURLToPath(new URL('../../../../dist/tools/cli/main.js', import.meta.url))
const folder = mkdtempSync(join(tmpdir(), 'holdfast-cluster-cli-'))
const secret = 'a secret of some length, for tests only'
const secretFile = join(folder, 'secret')
writeFileSync(secretFile, `${secret}\n`)

const children: ChildProcess[] = []
const addresses = new Map<string, string>()
let runtime: NodeRuntime

interface Ended {
  readonly code: number
  readonly stdout: string
  readonly stderr: string
}

function run(...rest: readonly string[]): Promise<Ended> {
  return new Promise((resolve) => {
    execFile(process.execPath, [command, 'cluster', ...rest], (error, stdout, stderr) => {
      const code = error === null ? 0 : typeof error.code === 'number' ? error.code : -1
      resolve({ code, stdout, stderr })
    })
  })
}

/** A command for the cluster that is reached through `m2`, and its one line of JSON. */
async function request<Result = Record<string, unknown>>(
  ...rest: readonly string[]
): Promise<Result> {
  const flags = ['--members', addressOf('m2'), '--secret-file', secretFile, '--json']
  const { code, stdout, stderr } = await run(...rest, ...flags)
  expect({ code, stderr, stdout: code === 0 ? '' : stdout }).toMatchObject({ code: 0, stdout: '' })
  expect(stdout.endsWith('\n') && stdout.indexOf('\n') === stdout.length - 1).toBe(true)
  return JSON.parse(stdout)
}

function addressOf(id: string): string {
  const address = addresses.get(id)
  if (address === undefined) throw new Error(`no address of ${id}`)
  return address
}

interface Member {
  readonly output: () => string
  readonly gone: Promise<number | null>
  readonly child: ChildProcess
}

/** Resolves when it listens. */
async function start(id: string, ...more: readonly string[]): Promise<Member> {
  const flags = ['--id', id, '--listen', addressOf(id), '--folder', join(folder, id)]
  const credentials = more.includes('--tls-folder') ? [] : ['--secret-file', secretFile]
  const all = ['cluster', 'start', ...flags, ...credentials, ...more]
  const child = spawn(process.execPath, [command, ...all], { stdio: ['ignore', 'pipe', 'pipe'] })
  children.push(child)
  let text = ''
  const gone = new Promise<number | null>((resolve) => child.once('exit', resolve))
  await new Promise<void>((resolve, reject) => {
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding('utf8').on('data', (piece: string) => {
        text += piece
        if (text.includes('is reached at')) resolve()
      })
    }
    child.once('exit', (code) => reject(new Error(`${id} ended with ${code}: ${text}`)))
  })
  return { output: () => text, gone, child }
}

async function count(by: number, at = 'm2'): Promise<bigint | undefined> {
  const options = { members: [addressOf(at)], secret, namespace: 'n' }
  const { records, close } = clusterStores(runtime, options)
  try {
    return await records.add('space', 'key', { by })
  } finally {
    await close()
  }
}

const members = new Map<string, Member>()

beforeAll(async () => {
  runtime = nodeRuntime()
  for (const id of ['m1', 'm2', 'm3', 'm4', 'm5', 'young']) {
    addresses.set(id, `127.0.0.1:${await freePort()}`)
  }
  const peers = ['m1', 'm2', 'm3'].map((id) => `${id}=${addressOf(id)}`).join(',')
  await Promise.all(
    ['m1', 'm2', 'm3'].map(async (id) => members.set(id, await start(id, '--peers', peers))),
  )
  expect(await count(41)).toBe(41n)
})
afterAll(async () => {
  for (const child of children) child.kill('SIGKILL')
  await runtime.close()
  rmSync(folder, { recursive: true, force: true })
})

describe('holdfast cluster on three real members', () => {
  it('status: all of them, found through one', async () => {
    const { leader, members: all } = await request<ClusterStatus>('status')
    expect(all.map(({ id }) => id)).toEqual(['m1', 'm2', 'm3'])
    expect(all.every(({ answers: results, membership }) => results && membership === 'voter')).toBe(
      true,
    )
    expect(all.find(({ role }) => role === 'leader')?.id).toBe(leader)
    const flags = ['--members', addressOf('m3'), '--secret-file', secretFile]
    const output = await run('status', ...flags)
    expect(output.code).toBe(0)
    expect(output.stdout).toMatch(/^leader m[123], term \d+\nmember +address +vote +role/)
  })

  it('RF-8: transfer makes the named one the leader', async () => {
    for (const id of ['m1', 'm2']) {
      expect(await request('transfer', id)).toEqual({ done: 'transfer', leader: id })
      expect((await request<ClusterStatus>('status')).leader).toBe(id)
    }
  })

  it('snapshot: each writes one', async () => {
    expect(await request('snapshot')).toEqual({ done: 'snapshot', taken: 3, members: 3 })
    const { members: all } = await request<ClusterStatus>('status')
    for (const { snapshotIndex } of all) expect(snapshotIndex).toBeGreaterThan(0)
  })

  it('RF-6: add a fourth, promote it, remove the first for good', async () => {
    members.set('m4', await start('m4'))
    const flags = ['--members', addressOf('m2'), '--secret-file', secretFile, '--json']
    const mistyped = await run('add', 'n4', addressOf('m4'), ...flags)
    expect(JSON.parse(mistyped.stdout).error.message).toContain('is "m4"; expected "n4"')
    const added = await request('add', 'm4', addressOf('m4'))
    expect(added).toMatchObject({ done: 'add', id: 'm4', caughtUp: true })
    const before = await request<ClusterStatus>('status')
    expect(before.members.map(({ id, membership }) => [id, membership])).toContainEqual([
      'm4',
      'learner',
    ])
    await request('promote', 'm4')
    await request('remove', 'm1')
    expect(await members.get('m1')?.gone).toBe(0)
    expect(members.get('m1')?.output()).toMatch(/member m1 has stopped: removed/)
    const after = await request<ClusterStatus>('status')
    expect(after.members.map(({ id, membership }) => [id, membership])).toEqual([
      ['m2', 'voter'],
      ['m3', 'voter'],
      ['m4', 'voter'],
    ])
    const again = await run('add', 'm1', addressOf('m1'), ...flags)
    expect(again.code).toBe(2)
    expect(JSON.parse(again.stdout)).toMatchObject({ error: { outcome: 'invalid' } })
    expect(await count(0)).toBe(41n)
  })

  it('RF-6: replace changes several at once', async () => {
    members.set('m5', await start('m5'))
    await request('add', 'm5', addressOf('m5'))
    const { configuration } = await request<{ configuration: { voters: string[] } }>(
      'replace',
      '--voters',
      'm2,m4,m5',
    )
    expect([...configuration.voters].sort()).toEqual(['m2', 'm4', 'm5'])
    expect(await members.get('m3')?.gone).toBe(0)
    expect(await count(0)).toBe(41n)
  })

  it('RF-9: backup, and restore into a new cluster of one', async () => {
    const path = join(folder, 'backup')
    const { sizeBytes } = await request<{ sizeBytes: number }>('backup', path)
    expect(readFileSync(path).length).toBe(sizeBytes)
    const flags = ['--members', addressOf('m2'), '--secret-file', secretFile]
    const twice = await run('backup', path, ...flags)
    expect([twice.code, twice.stderr]).toEqual([2, expect.stringMatching(/is there already/)])

    await start('young', '--peers', `young=${addressOf('young')}`)
    const at = ['--members', addressOf('young'), '--secret-file', secretFile]
    const restored = await run('restore', path, ...at)
    expect([restored.code, restored.stdout]).toEqual([0, expect.stringMatching(/restored 1 name/)])
    expect(await count(1, 'young')).toBe(42n)
    expect(await count(0), 'the old one goes its own way').toBe(41n)
    const again = await run('restore', path, ...at)
    expect(again.code, 'it is not empty any more').not.toBe(0)
  })

  it('backup --folder: refuses a running member, and saves a killed one', async () => {
    for (const id of ['lost', 'rescued']) addresses.set(id, `127.0.0.1:${await freePort()}`)
    const lost = await start('lost', '--peers', `lost=${addressOf('lost')}`)
    await count(7, 'lost')
    const path = join(folder, 'survivor')
    const backup = () => run('backup', path, '--folder', join(folder, 'lost'))
    expect(await backup()).toMatchObject({ code: 2, stderr: expect.stringContaining('in use') })
    lost.child.kill('SIGKILL')
    await lost.gone
    expect(await backup()).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/member lost: term 1, last index \d+/),
    })
    await start('rescued', '--peers', `rescued=${addressOf('rescued')}`)
    await run('restore', path, '--members', addressOf('rescued'), '--secret-file', secretFile)
    expect(await count(0, 'rescued')).toBe(7n)
  })

  it('start: SIGTERM hands over and leaves with 0; status then says who does not answer', async () => {
    await request('transfer', 'm5')
    members.get('m5')?.child.kill('SIGTERM')
    expect(await members.get('m5')?.gone).toBe(0)
    const access = ['--members', addressOf('m2'), '--secret-file', secretFile, '--json']
    const degraded = await run('status', ...access)
    expect(degraded.code).toBe(2)
    const { leader, members: all } = JSON.parse(degraded.stdout) as ClusterStatus
    expect(['m2', 'm4']).toContain(leader)
    expect(all.find(({ id }) => id === 'm5')).toMatchObject({ answers: false, membership: 'voter' })
  })
})

describe('what goes wrong is said in one clear line', () => {
  const nobody = '127.0.0.1:1'
  const cases: readonly (readonly [string, readonly string[], number, RegExp])[] = [
    ['an unknown command', ['stauts'], 2, /did you mean "holdfast cluster status"/],
    ['no members', ['status'], 2, /--members is missing/],
    [
      'a bad address',
      ['status', '--members', 'here'],
      2,
      /--members is "here"; expected HOST:PORT/,
    ],
    [
      'no id',
      ['promote', '--members', nobody],
      2,
      /ID is missing; expected: holdfast cluster promote ID/,
    ],
    ['no voters', ['replace', '--members', nobody], 2, /--voters is missing/],
    ['no folder', ['start', '--id', 'a', '--listen', nobody], 2, /--folder is missing/],
    ['an unknown flag', ['status', '--member', nobody], 2, /did you mean --members/],
    ['a missing secret file', ['status', '--members', nobody, '--secret-file', '/no'], 2, /\/no/],
    ['no secret, no loopback', ['status', '--members', '10.0.0.1:1'], 2, /without a secret/],
    ['nothing to restore', ['restore', '/no/file', '--members', nobody], 2, /there is no/],
    ['nobody there', ['status', '--members', nobody], 1, /^$/],
  ]
  it.concurrent.each(cases)('%s', async (_, rest, code, message) => {
    const ended = await run(...rest)
    expect(ended.stderr).toMatch(message)
    expect(ended.stderr).not.toMatch(/\n\s+at /)
    expect(ended.code).toBe(code)
  })

  it('without a leader status ends with 1 and says so', async () => {
    const { code, stdout } = await run('status', '--members', nobody)
    expect([code, stdout]).toEqual([1, expect.stringMatching(/^no leader is known\n/)])
  })

  it('a wrong secret is refused', async () => {
    const wrong = join(folder, 'wrong')
    writeFileSync(wrong, 'another secret of some length, for tests')
    const flags = ['--members', addressOf('m2'), '--secret-file', wrong]
    const { code, stderr } = await run('transfer', 'm4', ...flags)
    expect([code, stderr]).toEqual([2, expect.stringMatching(/rejected our credentials/)])
  })

  it('help: every command is named', async () => {
    const { code, stdout } = await run('--help')
    expect(code).toBe(0)
    for (const word of ['start', 'add', 'backup', 'restore']) {
      expect(stdout).toContain(word)
    }
  })
})

describe('roles', () => {
  /** Two members, so that nothing works unless they accept each other. */
  async function startPair(ids: readonly string[], ...flags: readonly string[]): Promise<string[]> {
    for (const id of ids) addresses.set(id, `127.0.0.1:${await freePort()}`)
    const peers = ids.map((id) => `${id}=${addressOf(id)}`).join()
    await Promise.all(ids.map((id) => start(id, '--peers', peers, ...flags)))
    return ids.map(addressOf)
  }

  async function expectRoles(
    options: ClusterOptions,
    flag: string,
    client: string,
    operator: string,
  ) {
    await using stores = clusterStores(runtime, {
      ...options,
      namespace: 'n',
      callTimeoutMs: 60_000,
    })
    expect(await stores.records.add('space', 'key', { by: 1 })).toBe(1n)
    const backup = (path: string) =>
      run('backup', `${path}.backup`, '--members', options.members.join(), flag, path)
    expect(await Promise.all([client, operator].map(backup))).toMatchObject([
      { code: 2, stderr: expect.stringContaining("the cluster's operators") },
      { code: 0 },
    ])
  }

  it('SC-3: by secrets', async () => {
    const [client, operator] = [join(folder, 'client'), join(folder, 'operator')]
    writeFileSync(client, `client ${secret}`)
    writeFileSync(operator, `operator ${secret}`)
    const members = await startPair(
      ['s1', 's2'],
      '--client-secret-file',
      client,
      '--operator-secret-file',
      operator,
    )
    await expectRoles({ members, secret: `client ${secret}` }, '--secret-file', client, operator)
  })

  it('SC-2, SC-3: by certificates', async () => {
    const authority = certificateAuthority()
    function folderOf(name: string): string {
      const own = mkdtempSync(join(folder, name))
      const { ca, cert, key } = authority.issue([name])
      const files = { 'ca.crt': ca, 'tls.crt': cert, 'tls.key': key }
      for (const [file, pem] of Object.entries(files)) writeFileSync(join(own, file), pem)
      return own
    }
    const allow = ['--allow-clients', 'order', '--allow-operators', 'ada']
    const members = await startPair(['t1', 't2'], '--tls-folder', folderOf('holdfast'), ...allow)
    const tls = authority.issue(['order'])
    await expectRoles({ members, tls }, '--tls-folder', folderOf('order'), folderOf('ada'))
  })
})
