/** A small ext4 file system on a loop device, which a test can fill and freeze. It needs root. */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import process from 'node:process'
import { createInterface } from 'node:readline'

// The shell thaws and unmounts when its input ends, so also after the test is killed.
const script = `
  PATH=$PATH:/usr/sbin:/sbin
  mkdir disk && truncate -s 512M image && mkfs.ext4 -q -m 0 image && mount -o loop image disk || exit 1
  echo 0
  while read -r command; do
    case $command in
      freeze) mountpoint -q disk && fsfreeze -f disk ;;
      thaw) fsfreeze -u disk ;;
      fill) fallocate -l 512M disk/filler 2>/dev/null; ! cat /dev/zero >>disk/filler 2>/dev/null ;;
      free) rm disk/filler ;;
    esac
    echo $?
  done
  fsfreeze -u disk 2>/dev/null
  umount -l disk`

export async function loopDisk() {
  if (process.getuid?.() !== 0 || spawnSync('sh', ['-c', 'test -e /dev/loop-control']).status !== 0)
    return undefined
  const cwd = mkdtempSync(join(tmpdir(), 'holdfast-disk-'))
  const shell = spawn('sh', ['-c', `trap '' PIPE; ${script}`], {
    cwd,
    detached: true,
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  const exited = once(shell, 'exit')
  const replies = createInterface(shell.stdout)[Symbol.asyncIterator]()
  async function close() {
    shell.stdin.end()
    await exited
    rmSync(cwd, { recursive: true, force: true })
  }
  const folder = join(cwd, 'disk')
  if ((await replies.next()).done || statSync(folder).dev === statSync(cwd).dev) {
    await close()
    return undefined
  }
  async function run(command: 'freeze' | 'thaw' | 'fill' | 'free') {
    shell.stdin.write(`${command}\n`)
    if ((await replies.next()).value !== '0') throw new Error(`could not ${command} ${folder}`)
  }
  return { folder, run, close }
}
