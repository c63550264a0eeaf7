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
import { enginePath } from '../available.ts'
import { type EngineServer, runningServer, startServer } from '../engine-server.ts'
import { exchange } from '../exchange.ts'
import { freePort, freePorts } from '../ports.ts'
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
  const running = runningServer(engine)
  if (running !== undefined) {
    const refusal = `${running.url} was not started by this process, which leaves it alone`
    return { ...running, ctl: () => Promise.reject(new Error(refusal)) }
  }
  const file = enginePath(engine)
  // The scripts find their Erlang on the `PATH`.
  const path = [dirname(file), process.env.PATH].join(delimiter)
  const names = await nameServer(path)
  const [port = 0, distributionPort = 0] = await freePorts(2)
  const folder = dataFolder('rabbitmq')
  const inside = (file: string) => join(folder, file)
  const settings = Object.entries({ ...defaults, ...options.settings })
  writeFileSync(
    inside('rabbitmq.conf'),
    settings.map(([name, value]) => `${name} = ${value}\n`).join(''),
  )
  writeFileSync(inside('enabled_plugins'), '[].\n')
  writeFileSync(inside('.erlang.cookie'), 'HOLDFAST', { mode: 0o400 })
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
    RABBITMQ_MNESIA_BASE: inside('mnesia'),
    RABBITMQ_LOG_BASE: folder,
    RABBITMQ_LOGS: '-',
    RABBITMQ_CONFIG_FILE: inside('rabbitmq.conf'),
    RABBITMQ_ADVANCED_CONFIG_FILE: inside('none.config'),
    RABBITMQ_ENABLED_PLUGINS_FILE: inside('enabled_plugins'),
    RABBITMQ_CONF_ENV_FILE: '/dev/null',
    RABBITMQ_GENERATED_CONFIG_DIR: inside('generated'),
    RABBITMQ_PID_FILE: inside('pid'),
    ERL_EPMD_PORT: String(names.port),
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
    answers: () => amqpLogin(port),
    startWithinMs: 180_000,
  })
  const ctl = join(dirname(file), 'rabbitmqctl')
  return {
    ...server,
    ctl: async (...words) => (await promisify(execFile)(ctl, words, { env })).stdout,
  }
}

let names: Promise<EngineServer> | undefined

/**
 * Starts one `epmd` (Erlang's port mapper) for all RabbitMQ servers of this process. Otherwise they would start one that
 * listens on the network and outlives the tests.
 */
function nameServer(path: string): Promise<EngineServer> {
  names ??= freePort().then((port) =>
    startServer({
      name: 'epmd',
      url: `epmd://127.0.0.1:${port}`,
      port,
      folder: dataFolder('epmd'),
      file: 'epmd',
      env: { PATH: path },
      args: ['-address', '127.0.0.1', '-port', String(port)],
      // The response to a NAMES request starts with epmd's port.
      answers: () =>
        exchange({
          port,
          request: Buffer.from([0, 1, 'n'.charCodeAt(0)]),
          read: (received) => received.length >= 4 && received.readUInt32BE(0) === port,
        }),
    }),
  )
  return names
}
