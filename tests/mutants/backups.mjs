/** Bugs in backups, before their cases on a real Postgres. */
const mutant = (id, file, from, to, breaks) => ({ id, scenario: 'backups', file, from, to, breaks })

export const backups = [
  mutant(
    'backup-forgets-failed-upload',
    'src/features/recovery/backup/log-shipper.ts',
    'pending ??= await follower.read()',
    'pending = await follower.read(); await follower.confirm(pending.position)',
    'the server reuses log that the archive never got',
  ),
  mutant(
    'restore-passes-its-moment',
    'src/drivers/postgres/backup/recovery-target.ts',
    '!(endedMs >= atMs)',
    '!(endedMs >= atMs + 15)',
    'a restore contains the mistake that it was to undo',
  ),
  mutant(
    'backup-never-frees-log',
    'src/features/recovery/backup/log-shipper.ts',
    'await follower.confirm(position)',
    '',
    'the log fills the disk of the server',
  ),
]
