/** The table of commands, and the page made from it. */
import { expect, it } from 'vitest'
import { commandHelp, overview } from './command-line/help.ts'
import { commands } from './commands.ts'

it('docs/reference/command-line.md is what the commands say; after a change run this file with -u', async () => {
  const block = (text: string): string => `\`\`\`text\n${text}\n\`\`\`\n`
  const sections = commands.map(
    (command) => `## holdfast ${command.name}\n\n${block(commandHelp(command))}`,
  )
  const page = `# The command line

Made from the table of commands in \`src/cli/commands.ts\`. A wrong command line gets one line on the error stream, which
names the option, the value and what was expected. \`source <(holdfast completion)\` completes names in bash.

${block(overview(commands, ''))}
${sections.join('\n')}`
  await expect(page).toMatchFileSnapshot('../../docs/reference/command-line.md')
})

it('every line of help fits a terminal', () => {
  for (const text of [overview(commands, ''), ...commands.map(commandHelp)]) {
    for (const line of text.split('\n')) expect(line.length, line).toBeLessThanOrEqual(100)
  }
})
