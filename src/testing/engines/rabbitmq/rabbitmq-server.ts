/**
 * A single RabbitMQ server. It takes seconds to start: share one among the tests of a file, and give each test queues
 * of its own.
 *
 * RabbitMQ 3.10 loses a quorum queue that is killed within half a second after its declaration, with confirmed messages.
 * A test of crashes waits 1.5 seconds first.
 */
import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import process from 'node:process'
import { promisify } from 'node:util'
import { enginePath } from '../availability.ts'
import { type EngineServer, externalServer, startServer } from '../engine-server.ts'
import { freePort, freePorts } from '../ports.ts'
import { probeTcp } from '../tcp-probe.ts'
import { dataFolder } from '../workspace.ts'
import { amqpLogin } from './amqp-login.ts'

export interface RabbitmqServerOptions {
  /** As in `rabbitmq.conf`: `{ consumer_timeout: '10000' }`. */
  readonly settings?: Readonly<Record<string, string>>
  /**
   * `rabbitmq` is the system's version, and `rabbitmq4` is RabbitMQ 4 from conda-forge.
   * @defaultValue 'rabbitmq'
   */
  readonly engine?: 'rabbitmq' | 'rabbitmq4'
}

export interface RabbitmqServer extends EngineServer {
  /** Runs `rabbitmqctl` with these arguments, which takes seconds. @returns its output. */
  ctl(...words: readonly string[]): Promise<string>
}

const defaults = {
  loopback_users: 'none',
  'log.console.level': 'warning',
  'vm_memory_high_watermark.absolute': '512MB',
  'disk_free_limit.absolute': '50MB',
}

/** Starts a RabbitMQ server for tests. This takes seconds, so share it among tests. */
export async function rabbitmqServer(options: RabbitmqServerOptions = {}): Promise<RabbitmqServer> {
  const { engine = 'rabbitmq' } = options
  const external = externalServer(engine)
  if (external !== undefined) {
    const refusal = `${external.url} was not started by this process, which leaves it alone`
    return { ...external, ctl: () => Promise.reject(new Error(refusal)) }
  }
  const file = enginePath(engine)
  // The scripts find their Erlang on the `PATH`.
  const path = [dirname(file), process.env.PATH].join(delimiter)
  const epmd = await getEpmd(path)
  const [port = 0, distributionPort = 0] = await freePorts(2)
  const folder = dataFolder('rabbitmq')
  const inFolder = (file: string) => join(folder, file)
  const settings = Object.entries({ ...defaults, ...options.settings })
  writeFileSync(
    inFolder('rabbitmq.conf'),
    settings.map(([name, value]) => `${name} = ${value}\n`).join(''),
  )
  writeFileSync(inFolder('enabled_plugins'), '[].\n')
  writeFileSync(inFolder('.erlang.cookie'), 'HOLDFAST', { mode: 0o400 })
  const env = {
    PATH: path,
    HOME: folder,
    LC_ALL: 'C.UTF-8',
    RABBITMQ_CTL_ERL_ARGS: '-kernel inet_dist_use_interface {127,0,0,1} +S 1:1 +sbwt none',
    RUNNING_UNDER_SYSTEMD: 'true', // makes the shell script exec the server instead of forking it
    RABBITMQ_NODENAME: `holdfast-${port}@localhost`,
    RABBITMQ_NODE_IP_ADDRESS: '127.0.0.1',
    RABBITMQ_NODE_PORT: String(port),
    RABBITMQ_DIST_PORT: String(distributionPort),
    RABBITMQ_MNESIA_BASE: inFolder('mnesia'),
    RABBITMQ_LOG_BASE: folder,
    RABBITMQ_LOGS: '-',
    RABBITMQ_CONFIG_FILE: inFolder('rabbitmq.conf'),
    RABBITMQ_ADVANCED_CONFIG_FILE: inFolder('none.config'),
    RABBITMQ_ENABLED_PLUGINS_FILE: inFolder('enabled_plugins'),
    RABBITMQ_CONF_ENV_FILE: '/dev/null',
    RABBITMQ_GENERATED_CONFIG_DIR: inFolder('generated'),
    RABBITMQ_PID_FILE: inFolder('pid'),
    ERL_EPMD_PORT: String(epmd.port),
    ERL_EPMD_ADDRESS: '127.0.0.1',
    // Two schedulers that sleep when idle: tests share few cores.
    RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS:
      '-kernel inet_dist_use_interface {127,0,0,1} +S 2:2 +sbwt none',
  }
  const server = await startServer({
    name: engine,
    url: `amqp://guest:guest@127.0.0.1:${port}`,
    port,
    folder,
    file,
    args: [],
    env,
    isReady: () => amqpLogin(port),
    startWithinMs: 180_000,
  })
  const ctl = join(dirname(file), 'rabbitmqctl')
  return {
    ...server,
    ctl: async (...words) => (await promisify(execFile)(ctl, words, { env })).stdout,
  }
}

let epmd: Promise<EngineServer> | undefined

/**
 * Starts one `epmd` (Erlang's port mapper) for all RabbitMQ servers of this process. Otherwise they would start one that
 * listens on the network and outlives the tests.
 */
function getEpmd(path: string): Promise<EngineServer> {
  epmd ??= freePort().then((port) =>
    startServer({
      name: 'epmd',
      url: `epmd://127.0.0.1:${port}`,
      port,
      folder: dataFolder('epmd'),
      file: 'epmd',
      env: { PATH: path },
      args: ['-address', '127.0.0.1', '-port', String(port)],
      // The response to a NAMES request starts with epmd's port.
      isReady: () =>
        probeTcp({
          port,
          request: Buffer.from([0, 1, 'n'.charCodeAt(0)]),
          read: (received) => received.length >= 4 && received.readUInt32BE(0) === port,
        }),
    }),
  )
  return epmd
}
