//! The witness's console, as a USB serial port.

use core::fmt::Write;

use defmt::unwrap;
use embassy_futures::join::join3;
use embassy_rp::{
    Peri, bind_interrupts,
    peripherals::USB,
    usb::{Driver, InterruptHandler},
};
use embassy_usb::{
    Builder, Config,
    class::cdc_acm::{CdcAcmClass, State},
};
use firmware::witness::{INPUT, OUTPUT};
use heapless::String;

bind_interrupts!(struct Interrupts {
    USBCTRL_IRQ => InterruptHandler<USB>;
});

/// Connects the port to the console. The id becomes the serial number in `/dev/serial/by-id`.
#[embassy_executor::task]
pub async fn serve(usb: Peri<'static, USB>, id: [u8; 8]) {
    let mut serial_number = String::<16>::new();
    unwrap!(write!(serial_number, "{:016X}", u64::from_be_bytes(id)).ok());
    // Raspberry Pi's ids for a serial port on an RP2040.
    let mut config = Config::new(0x2e8a, 0x000a);
    config.manufacturer = Some("coracle");
    config.product = Some("witness");
    config.serial_number = Some(&serial_number);

    let (mut descriptors, mut bos, mut control) = ([0; 256], [0; 256], [0; 64]);
    let mut state = State::new();
    let driver = Driver::new(usb, Interrupts);
    let mut builder =
        Builder::new(driver, config, &mut descriptors, &mut bos, &mut [], &mut control);
    let (mut sender, mut receiver) = CdcAcmClass::new(&mut builder, &mut state, 64).split();
    let mut device = builder.build();

    let listen = async {
        let mut bytes = [0; 64];
        loop {
            receiver.wait_connection().await;
            while let Ok(length) = receiver.read_packet(&mut bytes).await {
                INPUT.write_all(&bytes[..length]).await;
            }
        }
    };
    let answer = async {
        // The host would hold back a full packet until a shorter one follows.
        let mut bytes = [0; 63];
        loop {
            let length = OUTPUT.read(&mut bytes).await;
            sender.wait_connection().await;
            let _is_connected = sender.write_packet(&bytes[..length]).await;
        }
    };
    join3(device.run(), listen, answer).await;
}
