/**
 * The table of all commands. Help, hints for typing errors, completion and `docs/reference/command-line.md` come from it.
 */

import process from 'node:process'
import { agent } from './agent/command-line.ts'
import { check } from './check/command-line.ts'
import { clusterCommands } from './cluster/command-line.ts'
import { type Command, command } from './command-line/command.ts'
import { completionScript } from './command-line/completion.ts'
import type { CommandSection } from './command-line/help.ts'
import { consoleCommand } from './console/command-line.ts'
import { demo } from './demo/command-line.ts'
import { dns } from './dns/command-line.ts'
import { doctor } from './doctor/command-line.ts'
import { erase } from './erase/command-line.ts'
import { example } from './example/command-line.ts'
import { lab } from './lab/command-line.ts'
import { lockCommands } from './locks/command-line.ts'
import { logs } from './logs/command-line.ts'
import { migrate } from './migrate/command-line.ts'
import { move } from './move/command-line.ts'
import { policy } from './policy/command-line.ts'
import { reencrypt } from './reencrypt/command-line.ts'
import { ruleCommands } from './rules/command-line.ts'
import { simulate } from './simulate/command-line.ts'
import { tables } from './tables/command-line.ts'
import { transactionCommands } from './transactions/command-line.ts'
import { uninstall } from './uninstall/command-line.ts'
import { up } from './up/command-line.ts'
import { workCommands } from './work/command-line.ts'

const completion = command({
  name: 'completion',
  about: 'Prints a script that completes commands and options in bash.',
  notes: 'In ~/.bashrc: source <(holdfast completion)',
  options: {},
  async run() {
    process.stdout.write(completionScript(commands))
    return 0
  },
})

export const sections: readonly CommandSection[] = [
  { title: 'Get started', commands: [demo, example, lab, completion] },
  {
    title: 'Inspect and repair',
    commands: [
      consoleCommand,
      ...workCommands,
      ...transactionCommands,
      ...lockCommands,
      ...ruleCommands,
      logs,
    ],
  },
  {
    title: 'Manage stores',
    commands: [doctor, migrate, tables, move, reencrypt, erase, uninstall],
  },
  { title: 'Run services', commands: [up, ...clusterCommands, agent, dns, policy] },
  { title: 'Test', commands: [simulate, check] },
]

export const commands: readonly Command[] = sections.flatMap((section) => section.commands)
