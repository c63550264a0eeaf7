/**
 * The output of commands. Ids, names and errors from a store are untrusted, so every character that controls a terminal or
 * reverses the direction of text is escaped here.
 */
import process from 'node:process'
import { visibleText } from '../../console/work/visible-text.ts'

/** Writes one line to standard output. A line break in it is escaped, so that stored data cannot forge a line. */
export function printLine(line: string): void {
  process.stdout.write(`${visibleText(line)}\n`)
}

/** Like `printLine`, to standard error. */
export function printErrorLine(line: string): void {
  process.stderr.write(`${visibleText(line)}\n`)
}

/** Writes text whose line breaks and tabs are its layout. It adds no line break. */
export function printText(text: string, onWritten?: () => void): void {
  process.stdout.write(text.replace(/[^\n\t]+/g, visibleText), onWritten)
}
