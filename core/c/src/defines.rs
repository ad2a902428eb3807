//! Exports this build's capacities and sizes to the header.

use crate::caller::CallerMemory;
use crate::capacities::{BUILD, with_capacities};
use crate::client::{ClientMemory, ClientOptions};
use crate::event::Event;
use crate::flash::FlashOptions;
use crate::memory::NodeMemory;
use crate::options::Options;
use crate::sealing::{EnvelopeMemory, SEALED_BYTES};
use crate::status::Status;
use crate::text::{TEXT_BYTES, Text};
use crate::witness::WitnessMemory;

/// The build-dependent header lines, embedded in the library so that they always match it.
/// `grep -a '^#define CORACLE_'` extracts them.
#[unsafe(no_mangle)]
pub(crate) static CORACLE_DEFINES: [u8; TEXT_BYTES] = with_capacities(Text::EMPTY)
    .define("CORACLE_NODE_SIZE", size_of::<NodeMemory>())
    .define("CORACLE_NODE_ALIGN", align_of::<NodeMemory>())
    .define("CORACLE_CALLER_SIZE", size_of::<CallerMemory>())
    .define("CORACLE_WITNESS_SIZE", size_of::<WitnessMemory>())
    .define("CORACLE_CLIENT_SIZE", size_of::<ClientMemory>())
    .define("CORACLE_CLIENT_OPTIONS_SIZE", size_of::<ClientOptions>())
    .define("CORACLE_ENVELOPE_SIZE", size_of::<EnvelopeMemory>())
    .define("CORACLE_SEALED_BYTES", SEALED_BYTES)
    .define("CORACLE_OPTIONS_SIZE", size_of::<Options>())
    .define("CORACLE_FLASH_SIZE", size_of::<FlashOptions>())
    .define("CORACLE_EVENT_SIZE", size_of::<Event>())
    .define("CORACLE_STATUS_SIZE", size_of::<Status>())
    .define("CORACLE_BUILD", BUILD)
    .bytes;
