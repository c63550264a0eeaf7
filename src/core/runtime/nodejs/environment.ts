/**
 * What the environment says about how this program is run.
 */
import type { Tasks } from '../tasks.ts'

/** Whether `NODE_ENV` is `production`, where the default SQLite file is refused. */
export function isProduction(): boolean {
  // Not `process.env.NODE_ENV`, which webpack replaces with the mode of the build.
  return Reflect.get(process.env, 'NODE_ENV') === 'production'
}

/** Variables that hosting platforms set. Each instance there has a disk of its own, which a deploy discards. */
const platformVariables: readonly string[] = [
  'KUBERNETES_SERVICE_HOST',
  'ECS_CONTAINER_METADATA_URI_V4',
  'AWS_LAMBDA_FUNCTION_NAME',
  'K_SERVICE',
  'CONTAINER_APP_NAME',
  'NOMAD_ALLOC_ID',
  'DYNO',
  'FLY_APP_NAME',
  'RENDER_SERVICE_ID',
  'RAILWAY_REPLICA_ID',
]

/** Whether a test runner started this process. Node's own sets no `NODE_ENV`. */
export function isTest(): boolean {
  return (
    Reflect.get(process.env, 'NODE_ENV') === 'test' || process.env.NODE_TEST_CONTEXT !== undefined
  )
}

/** @returns the sign that this process is deployed, if there is one. A container alone is none, because developers work in them too. */
export function signOfDeployment(): string | undefined {
  if (isProduction()) return 'NODE_ENV is production'
  if (isTest() || Reflect.get(process.env, 'NODE_ENV') === 'development') return undefined
  const variable = platformVariables.find((name) => process.env[name])
  return variable && `${variable} is set and NODE_ENV is not development`
}

/** In a replica of a workload, tells the agent how much work is in flight until `signal` aborts. Elsewhere it does nothing. */
export function reportWorkToAgent(tasks: Tasks, count: () => number, signal: AbortSignal): void {
  const port = process.env.HOLDFAST_AGENT_PORT
  if (!port) return
  tasks.spawn('reporting work to the agent', async () =>
    (await import('./processes/work-reporter.ts')).reportWork(Number(port), count, signal),
  )
}

const releaseMaxMs = 3_000

/** `node --watch` sets the variable, and tsx preloads the file. Other watchers leave no mark. */
const isDevelopment = (): boolean =>
  Reflect.get(process.env, 'NODE_ENV') === 'development' ||
  process.env.WATCH_REPORT_DEPENDENCIES !== undefined ||
  (!isProduction() && process.execArgv.some((flag) => /tsx.dist.preflight/.test(flag)))

/**
 * In development, runs `release` before a `SIGTERM` that the program does not handle ends the process.
 * @returns a function that removes the listener.
 */
export function onWatcherRestart(release: () => Promise<unknown>): () => void {
  if (!isDevelopment()) return () => {}
  const remove = (): void => void process.off('SIGTERM', onSignal)
  function onSignal(): void {
    // Libraries such as signal-exit end the process only if they are the last listener.
    if (process.listenerCount('SIGTERM') > 1) return void remove()
    // tsx exits at once unless a listener remains.
    process.on('SIGTERM', exit)
    remove()
    setTimeout(exit, releaseMaxMs)
    void release().then(exit)
  }
  function exit(): void {
    process.off('SIGTERM', exit)
    process.kill(process.pid, 'SIGTERM')
  }
  process.prependListener('SIGTERM', onSignal)
  return remove
}
