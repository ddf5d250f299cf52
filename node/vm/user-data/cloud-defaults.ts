/** The user data that `vm create` writes for an image of the catalog, unless the operator gives user data. Pure. */

/** This comment tells `vm ssh` the user. It is in the user data, so it stays with the VM when the image is removed. */
const USER_LINE = '# godwit vm ssh logs in as '

/**
 * Installs the guest agent in the background, so that a boot without internet is neither delayed nor reported as
 * failed. cloud-init runs the script at each boot, until the script has succeeded and removed itself.
 */
const INSTALL_AGENT = `write_files:
  - path: /var/lib/cloud/scripts/per-boot/godwit-agent
    permissions: "0755"
    content: |
      #!/bin/sh
      export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
      agent=qemu-guest-agent
      fetch() {
        if command -v qemu-ga; then :
        elif command -v apt-get; then apt-get update; apt-get install -y --no-install-recommends $agent
        elif command -v dnf; then dnf install -y $agent
        else apk add -U $agent; fi
      }
      start() { systemctl start $agent || { rc-update add $agent && rc-service $agent start; }; }
      for pause in 0 60 600; do
        sleep $pause; fetch && start && rm "$0" && break
      done </dev/null >/var/log/godwit-agent.log 2>&1 &
`

/** @param password The password for the console, or undefined for a VM that has only SSH keys. */
export function defaultUserData(user: string, password: string | undefined): string {
  const login = `password: "${password}"\nchpasswd: { expire: false }\nssh_pwauth: false\n`
  return `#cloud-config\n${USER_LINE}${user}\n${password === undefined ? '' : login}${INSTALL_AGENT}`
}

/** Returns the user of a VM that has the default user data, or undefined for other user data. */
export const defaultUserIn = (userData: string): string | undefined =>
  new RegExp(String.raw`^${USER_LINE}(\w[\w.-]{0,63})$`, 'm').exec(userData)?.[1]

/** Returns the password that the user data gives the default user, or undefined if it is not written as above. */
export const defaultPasswordIn = (userData: string): string | undefined =>
  /^password: "(\w+)"$/m.exec(userData)?.[1]
