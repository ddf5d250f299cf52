hosts: [quay]
before: lab iso windows-11.iso
commands:
  godwit vm create desk --disk 64GiB --cdrom ./windows-11.iso --memory 4GiB --cpus 2 --nic user --os windows --tpm --secure-boot:
    # The same VM with a BIOS serves the commands that follow.
    before: godwit vm create desk --disk 64GiB --cdrom ./windows-11.iso --memory 4GiB --cpus 2 --nic user --os windows
    lacks: UEFI firmware; test/drills/hardware.test.ts runs Linux on such a VM
  godwit vm create sensor --image debian:13 --arch arm64:
    before: godwit vm stop desk --kill
    lacks: an image for arm64; test/drills/hardware.test.ts runs such a VM
  godwit vm set web --device printer:
    lacks: a USB device; test/drills/devices.test.ts has one
