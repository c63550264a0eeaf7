/**
 * `holdfast example` loads this before an example. If the example imports a package that is not installed, it says what to
 * install, in place of a stack trace.
 */
import { writeSync } from 'node:fs'

process.on('uncaughtExceptionMonitor', (error) => {
  const [, name] = /Cannot find package '([^']+)'/.exec(`${error?.message} ${error?.cause}`) ?? []
  if (name === undefined) return
  writeSync(2, `This example needs the package ${name}. Install it with: npm install ${name}\n`)
  process.exit(1)
})
