/**
 * The artifacts of a map-reduce on Spark, and the shell command with which an executor starts a task from them. One artifact is
 * an archive of the job's code and of its tasks. The other is a launcher, which unpacks the archive once on each executor.
 */
import { randomUUID } from 'node:crypto'
import { readFile, realpath, stat } from 'node:fs/promises'
import { join, posix } from 'node:path'
import process from 'node:process'
import { buffer } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { createGzip } from 'node:zlib'
import { errorText } from '../../../core/errors/describe-error.ts'
import { ConfigurationError } from '../../../core/errors/errors.ts'
import { requirePackageFile } from '../../../core/runtime/nodejs/package-files/location.ts'
import type { TaskSetup } from '../spark-map-reduce/task-lines.ts'
import { collectCode, type JobCode } from './job-code.ts'
import type { Artifact } from './spark-messages.ts'

export interface JobArtifacts {
  readonly artifacts: readonly Artifact[]
  /** Lines go to Spark through descriptor 3, and what the user's code prints goes to the executor's log. */
  commandOf(node: string, phase: TaskSetup['phase']): string
}

interface Job extends Omit<TaskSetup, 'phase' | 'directory'> {
  /** The optional packages that Holdfast loads for this job. */
  readonly peers: readonly string[]
  /** What each map task reads, as JSON. */
  readonly tasks: readonly string[]
}

/** In the archive it is a line of JSON, which `size` bytes follow. */
interface Entry {
  readonly path: string
  readonly link?: string
  readonly mode?: number
  readonly size?: number
}

const codeBytesMax = 2 ** 30

/**
 * Code that is installed on the executor at the same paths runs in place, because it may use native addons of that platform, or
 * files that were not sent. Tasks that unpack at the same time each rename their own folder, and the first wins.
 */
const launcher = `
import fs from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { gunzipSync } from 'node:zlib'

const own = fileURLToPath(import.meta.url)
const folder = own.replace(/\\.mjs$/, '')
if (!fs.existsSync(folder)) {
  const draft = fs.mkdtempSync(folder + '-')
  const archive = gunzipSync(fs.readFileSync(folder + '.code'))
  for (let at = 0; at < archive.length; ) {
    const start = archive.indexOf(10, at) + 1
    const { path, link, mode, size = 0 } = JSON.parse(archive.subarray(at, start))
    at = start + size
    fs.mkdirSync(dirname(join(draft, path)), { recursive: true })
    if (link) fs.symlinkSync(link, join(draft, path))
    else fs.writeFileSync(join(draft, path), archive.subarray(start, at), { mode })
  }
  try {
    fs.renameSync(draft, folder)
  } catch (error) {
    fs.rmSync(draft, { recursive: true })
    if (!fs.existsSync(folder)) throw error
  }
}
const { program, module, suffix, identity, setup } = JSON.parse(fs.readFileSync(join(folder, 'job.json')))
const sent = join(folder, 'code')
function isInstalled(path) {
  try {
    return fs.readFileSync(path).equals(fs.readFileSync(join(sent, path)))
  } catch {
    return false
  }
}
const root = identity.every(isInstalled) ? '/' : sent
const urlOf = (path) => pathToFileURL(join(root, path)).href
const { main } = await import(urlOf(program)).catch((error) => {
  console.error(error.message)
  process.exit(126)
})
const moduleUrl = module ? urlOf(module) + suffix : setup.moduleUrl
await main({ ...setup, phase: process.argv[2] }, moduleUrl, join(folder, 'tasks'))
`

/** Also that of a client on Windows is a path on the executors. */
const portable = (path: string): string => decodeURIComponent(pathToFileURL(path).pathname)

/** @throws {ConfigurationError} the code is too large. */
export async function packJob({ peers, tasks, ...setup }: Job): Promise<JobArtifacts> {
  const url = new URL(setup.moduleUrl)
  const program = await realpath(
    requirePackageFile('tools/cli/spark-task/main.js', 'mapReduce on Spark'),
  )
  const module = url.protocol === 'file:' ? await realpath(fileURLToPath(url)) : undefined
  const code = await collectCode(module ?? program, join(program, '../../../../..'), peers)
  const job = {
    program: portable(program),
    module: module && portable(module),
    suffix: url.search + url.hash,
    identity: [...code.files].flatMap(([path, identifies]) => (identifies ? portable(path) : [])),
    setup: { ...setup, directory: process.cwd() },
  }
  const texts = [
    ['job.json', JSON.stringify(job)] as const,
    ...tasks.map((task, index) => [`tasks/${index}`, task] as const),
  ]
  const entries = archiveEntries(setup.moduleUrl, code, texts)
  const archive = await pipeline(entries, createGzip({ level: 1 }), buffer)
  const name = `holdfast-${randomUUID()}`
  return {
    artifacts: [
      { name: `${name}.mjs`, bytes: Buffer.from(launcher) },
      { name: `${name}.code`, bytes: archive },
    ],
    // Depending on its version, Spark starts the command in the session's folder or in the one above.
    commandOf: (node, phase) =>
      `for f in ${name}.mjs */${name}.mjs; do [ -e "$f" ] && exec "${node}" "$f" ${phase} 3>&1 1>&2; done; echo the artifact is missing >&2; exit 126`,
  }
}

async function* archiveEntries(
  moduleUrl: string,
  { files, links }: JobCode,
  texts: readonly (readonly [path: string, text: string])[],
): AsyncGenerator<Buffer> {
  const encode = (entry: Entry, content: Buffer = Buffer.alloc(0)): Buffer =>
    Buffer.concat([Buffer.from(`${JSON.stringify({ ...entry, size: content.length })}\n`), content])
  let codeBytes = 0
  for (const path of files.keys()) {
    const { size, mode } = await stat(path)
    codeBytes += size
    if (codeBytes > codeBytesMax) {
      throw new ConfigurationError(
        `${moduleUrl} and what it imports have more than 1 GiB, at ${path}; expected a module that imports only what the job needs`,
      )
    }
    yield encode({ path: `code${portable(path)}`, mode }, await readFile(path))
  }
  for (const [path, real] of links) {
    const link = posix.relative(posix.dirname(portable(path)), portable(real))
    yield encode({ path: `code${portable(path)}`, link })
  }
  for (const [path, text] of texts) yield encode({ path }, Buffer.from(text))
}

/** The CommonJS build would turn the import of a plain variable into `require`, which takes no URL. */
export async function loadModule(url: string): Promise<Record<string, unknown>> {
  try {
    return await import(/* webpackIgnore: true */ /* @vite-ignore */ new URL(url).href)
  } catch (cause) {
    throw new ConfigurationError(`${url} does not load: ${errorText(cause)}`, { cause })
  }
}
