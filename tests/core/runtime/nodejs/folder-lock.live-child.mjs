// Locks a folder and keeps it. With `without`, it runs as if `flock` did not work, or SQLite's locks too.
import childProcess from 'node:child_process'
import threads from 'node:worker_threads'
import { nodeRuntime } from '../../../../dist/api/runtime/nodejs.js'

const [folder, without = ''] = process.argv.slice(2)
const print = (line) => process.stdout.write(`${line}\n`)
const { spawn } = childProcess
if (without.includes('flock'))
  childProcess.spawn = (_, ...rest) => spawn('no-such-program', ...rest)
if (without.includes('sqlite')) {
  threads.Worker = class extends threads.Worker {
    constructor(program, options) {
      super(program, { ...options, workerData: `${folder}/missing/lock.db` })
    }
  }
}
process.on('warning', ({ code }) => print(code))
try {
  await nodeRuntime().disk.lock(folder)
  setImmediate(() => print('locked'))
  process.stdin.resume()
} catch (error) {
  print(error.code)
}
