/** What the tests of recipes share: the files that a guide prints, and servers that listen only on loopback. */
import { execFile } from 'node:child_process'
import {
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { hostname } from 'node:os'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { expect } from 'vitest'
import { type EngineName, enginePath } from '../../../src/testing/engines/availability.ts'
import { type ServerCommand, startServer } from '../../../src/testing/engines/engine-server.ts'
import { processTree } from '../../../src/testing/engines/process-tree.ts'
import { dataFolder } from '../../../src/testing/engines/workspace.ts'
import { root, samples, shown } from '../samples.ts'

export const patiently = { timeout: 120_000, interval: 200 }
export const run = promisify(execFile)

/** A project with the blocks of a guide. The first line of each names its file: `// main.mjs`. */
export class Recipe {
  readonly folder = dataFolder('recipe')
  readonly #shown = new Map<string, readonly string[]>()

  /** @param variant picks among the blocks that begin like `// registry.mjs, for Consul`. */
  constructor(page: string, variant?: string) {
    this.link('holdfast', root)
    for (const name of readdirSync(join(root, 'node_modules')))
      this.link(name, join(root, 'node_modules', name))
    for (const sample of samples().filter(({ place }) => place.startsWith(page))) {
      const [, file, only] = /^\/\/ ([\w.-]+)(?:, for (\w+))?\n/.exec(sample.code)
      if (only !== undefined && only !== variant) continue
      writeFileSync(this.path(file), sample.code)
      this.#shown.set(file, shown(sample))
    }
  }

  path(file: string): string {
    return join(this.folder, file)
  }

  link(name: string, target: string): void {
    mkdirSync(this.path('node_modules'), { recursive: true })
    symlinkSync(target, this.path(`node_modules/${name}`))
  }

  /** The program must end by itself, and print what its comments say. */
  async expectOutput(file: string, env: Record<string, string>): Promise<void> {
    const options = { cwd: this.folder, env, timeout: patiently.timeout }
    const { stdout, stderr } = await run(process.execPath, [file], options)
    expect(stdout.trimEnd().split('\n'), stderr).toEqual(this.#shown.get(file))
  }
}

/** Compiles the sources against the jars of an engine. @returns the arguments of `java` that come before the main class. */
export async function compileJava(engine: EngineName, folder: string, sources: readonly string[]) {
  const classPath = ['-cp', `${folder}:${dirname(enginePath(engine))}/*`]
  const flags = ['-J-Xmx256m', '-J-XX:TieredStopAtLevel=1', '-proc:none', '-nowarn']
  await run('javac', [...flags, ...classPath, '-d', folder, ...sources])
  // With this file, the JVM asks no DNS server, and takes loopback for its own address.
  const hosts = join(folder, 'hosts')
  writeFileSync(hosts, `127.0.0.1 localhost gateway.localhost loopback.test ${hostname()}\n`)
  return [
    '-Xmx384m',
    '-XX:+UseSerialGC',
    '-XX:-UsePerfData',
    '-XX:TieredStopAtLevel=1',
    '-Djava.net.preferIPv4Stack=true',
    `-Djdk.net.hosts.file=${hosts}`,
    `-Duser.home=${folder}`,
    ...classPath,
  ]
}

export async function startOnLoopback(command: ServerCommand) {
  const earlier = new Set(processTree(process.pid))
  const server = await startServer({ startWithinMs: 240_000, ...command })
  const started = processTree(process.pid).filter((pid) => !earlier.has(pid))
  const hosts = new Set(started.flatMap(boundHosts))
  if (hosts.size === 1 && hosts.has(loopback)) return server
  await server.stop()
  throw new Error(`${command.name} listens on ${[...hosts]}; expected only ${loopback}`)
}

/** 127.0.0.1, as `/proc/net` writes it. */
const loopback = '0100007F'

function boundHosts(pid: number): string[] {
  const files = readdirSync(`/proc/${pid}/fd`).flatMap((fd) => {
    try {
      return readlinkSync(`/proc/${pid}/fd/${fd}`)
    } catch {
      return [] // closed meanwhile
    }
  })
  return ['tcp', 'tcp6', 'udp', 'udp6']
    .flatMap((table) => readFileSync(`/proc/${pid}/net/${table}`, 'utf8').trim().split('\n'))
    .map((line) => line.trim().split(/\s+/))
    .filter((row) => row[2].endsWith(':0000') && files.includes(`socket:[${row[9]}]`))
    .map((row) => row[1].split(':')[0])
}
